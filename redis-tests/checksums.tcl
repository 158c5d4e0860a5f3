
# The suite compares the requests in an append-only file, and its reader knows no comment lines. This skips EagleDB's checksums and offsets.
rename read_from_aof read_request_from_aof
proc read_from_aof {fp} {
    set position [tell $fp]
    while {[gets $fp line] >= 0 && [regexp {^#(SUM|OFFSET|HISTORY):} $line]} {
        set position [tell $fp]
    }
    seek $fp $position
    read_request_from_aof $fp
}
