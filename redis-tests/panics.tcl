# Appended to support/util.tcl of each suite. A suite reads the standard error of each server that it has started, for the reports of
# sanitizers. A panic is reported in the same way.
rename sanitizer_errors_from_file reports_of_sanitizers
proc sanitizer_errors_from_file {filename} {
    set errors [exec cat $filename]
    if {[string match {* panicked at *} $errors]} {
        return $errors
    }
    reports_of_sanitizers $filename
}
