# Checks that the lists leave out no file or test of a suite silently. It reads the suite's sources, and runs no test.
#
# usage, in this directory: tclsh8.6 coverage.tcl SERIES
# It prints a line for each fault, and then exits with 1.

# A file has tests or checks that run only in internal mode if this matches one of its lines.
set needs_internal {external:skip|(tags|\}) +[\{"][^\}]*\mslow\M|!\$::external}
# No mode runs a test if this matches its tags or the head of a block around it: the suite
# wants an option, another allocator or another user, or has switched the test off.
set never_runs {large-memory|needs:other-server|jemalloc|\$::accurate|\$::force_failure|!\$isroot|get io-threads|\$user_id != 0|if \{?(0|false)\M}
# The same for a test that runs only with TLS.
set needs_tls {if \{\$::tls\}}

proc lines_of {path} {
    set channel [open $path]
    set lines [split [read $channel] \n]
    close $channel
    lsearch -all -inline -not -regexp $lines {^\s*(#|$)}
}

# The files with tests below a directory of the suite, without their ending.
proc files_in {root directory} {
    set found [lmap path [glob -nocomplain -tails -directory $root $directory/*.tcl] {file rootname $path}]
    foreach inner [glob -nocomplain -tails -types d -directory $root $directory/*] {
        if {[file tail $inner] ni {helpers includes}} {
            lappend found {*}[files_in $root $inner]
        }
    }
    lsort $found
}

# For each listed file, whether the suite starts its servers in some mode.
proc listed_files {series} {
    set listed {}
    if {$series ne "redis-7.0"} {
        foreach {ending is_internal} {"" 0 -internal 1 -cluster 1 -tls 1} {
            foreach line [lines_of $series$ending.txt] {
                dict set listed [lindex $line 0] $is_internal
            }
        }
        return [dict remove $listed +]
    }
    foreach line [lines_of files.txt] {
        if {[regexp {\d} [lrange $line 1 5]] || [lsearch -index 0 [lines_of tls.txt] [lindex $line 0]] >= 0} {
            dict set listed [string trimleft [lindex $line 0] *] [expr {[lindex $line 5] ne "-"}]
        }
    }
    foreach line [lines_of units.txt] {
        dict set listed [string map {legacy- ""} [lindex $line 0]]/tests/[lindex $line 3] 1
    }
    return $listed
}

# The name of each test in a file as the source spells it, and the text that decides whether it runs: the heads of the blocks around
# it, and its last line, which has its tags.
proc tests_in {path} {
    set heads {}
    set tests {}
    foreach line [lines_of $path] {
        foreach brace [regexp -all -inline {\\.|[{}]} $line] {
            if {$brace eq "\{"} {
                lappend heads $line
            } elseif {$brace eq "\}"} {
                set head [lindex $heads end]
                set heads [lrange $heads 0 end-1]
                if {$head ne $line && [regexp {^\s*test\s+[\{"](.*)[\}"]\s+\{} $head -> name]} {
                    lappend tests [string trim $name] [join [list {*}$heads $line] \n]
                }
            }
        }
    }
    return $tests
}

# Whether excused.txt has this file, or this file and test. It marks the excuse as used.
proc is_excused {name} {
    if {![dict exists $::excuses $name]} {
        return 0
    }
    dict set ::excuses $name used
    return 1
}

proc faults_of_tests {series root file is_internal} {
    set faults {}
    if {!$is_internal && [lsearch -regexp [lines_of $root/$file.tcl] $::needs_internal] >= 0 && ![is_excused $file]} {
        lappend faults "this file needs internal mode: $file"
    }
    set has_tls [expr {$series eq "redis-7.0" || [lsearch -index 0 [lines_of $series-tls.txt] $file] >= 0}]
    foreach {name conditions} [tests_in $root/$file.tcl] {
        set lacks_tls [expr {!$has_tls && [regexp $::needs_tls $conditions]}]
        if {($lacks_tls || [regexp $::never_runs $conditions]) && ![is_excused "$file $name"]} {
            lappend faults "no mode runs this test: $file $name"
        }
    }
    return $faults
}

lassign $argv series
set root .work/fetched/suite/$series/tests
set excuses {}
foreach line [lines_of excused.txt] {
    regexp {^(\S+) (.*)} $line -> versions name
    if {[lindex [split $series -] 1] in [split $versions ,]} {
        dict set excuses $name unused
    }
}

set faults {}
set listed [listed_files $series]
foreach file [concat {*}[lmap directory {unit integration cluster/tests sentinel/tests} {files_in $root $directory}]] {
    if {[dict exists $listed $file]} {
        lappend faults {*}[faults_of_tests $series $root $file [dict get $listed $file]]
        dict unset listed $file
    } elseif {![is_excused $file] && ![is_excused [file dirname $file]/]} {
        lappend faults "this file is neither listed nor excused: $file"
    }
}
foreach file [dict keys $listed] {
    lappend faults "the suite lacks this listed file: $file"
}
foreach name [dict keys [dict filter $excuses value unused]] {
    lappend faults "this line of excused.txt is stale: $name"
}
foreach fault $faults {
    puts "$series: $fault"
}
exit [expr {[llength $faults] > 0}]
