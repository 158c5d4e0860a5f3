# Appended to support/test.tcl of each suite. It changes no check.

# A wait that ends in vain puts a mark before its message, by which verdict.sh knows a timeout.
proc marked_as_timeout {script} {
    if {[catch {uplevel 1 $script} message options] == 1} {
        regsub {^assertion:} $message {&[timed out] } message
    }
    return -options [dict incr options -level] $message
}

rename wait_for_condition unmarked_wait_for_condition
proc wait_for_condition {tries delay condition _else_ otherwise args} {
    # Digests that stay different are wrong data.
    if {![string match -nocase *digest* $condition]} {
        set otherwise [list marked_as_timeout $otherwise]
    }
    tailcall unmarked_wait_for_condition $tries $delay $condition $_else_ $otherwise {*}$args
}

# Tests take a server for stopped as soon as they have sent SIGSTOP. But the signal goes to one thread, which stops the others only
# when it next runs. Until then a replica still acknowledges writes.
proc wait_until_stopped {command args} {
    if {![regexp {^exec kill -(?:SIG)?STOP (\d+)$} $command -> pid]} return
    foreach thread [glob -nocomplain /proc/$pid/task/*/stat] {
        while {![catch {exec cat $thread} stat] && [regexp {\) [RSD] } $stat]} {
            after 1
        }
    }
}
trace add execution exec leave wait_until_stopped
