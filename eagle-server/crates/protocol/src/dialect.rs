//! The table of the differences between the modules of Redis and of Valkey. The server's dialect chooses the column.
//!
//! A command reads a row, and never checks which family is active.

/// The modules whose replies and errors the commands on JSON and Bloom filters give.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Family {
    #[default]
    Redis,
    Valkey,
}

/// Makes a method of each row `name: Type = [Redis, Valkey];`. A row may have parameters.
macro_rules! differences {
    ($($(#[$doc:meta])* $name:ident $(($($parameter:tt)+))?: $type:ty = [$redis:expr, $valkey:expr];)+) => {
        impl Family {$(
            $(#[$doc])*
            #[inline]
            pub fn $name(self $(, $($parameter)+)?) -> $type {
                match self {
                    Family::Redis => $redis,
                    Family::Valkey => $valkey,
                }
            }
        )+}
    };
}

type Text = &'static str;

differences! {
    /// The name and version in MODULE LIST.
    module(in_redis: (Text, u32), in_valkey: (Text, u32)): (Text, u32) = [in_redis, in_valkey];

    // JSON: text.
    requires_utf8: bool = [true, false];
    depth_limit_is_exclusive: bool = [true, false];
    keeps_text_of_numbers: bool = [false, true];
    errors_have_position: bool = [true, false];
    escape(byte: u8): String = [format!("\\u{byte:04x}"), format!("\\u{byte:04X}")];
    breaks_line_in_empty_result: bool = [false, true];

    // JSON: paths.
    /// `$a` is the member `a`, and not a legacy path to the member `$a`.
    name_may_follow_dollar: bool = [false, true];
    /// An empty path, a negative step, an unknown escape and rare characters in a name are errors.
    has_strict_paths: bool = [true, false];
    path_may_end_in_descent: bool = [false, true];
    double_quotes_hold_json: bool = [false, true];
    filter_absorbs_wildcard: bool = [false, true];
    filter_tests_members_of_object: bool = [true, false];
    lists_matches_by_alternative: bool = [false, true];
    unequal_holds_for_missing: bool = [true, false];
    null_is_ordered: bool = [true, false];
    drops_repeated_matches: bool = [false, true];
    lowest_index: i64 = [0, -1];
    /// An error says why a path has ended early, or has no match of the right type.
    explains_misses: bool = [false, true];
    legacy_matches_read: usize = [1, usize::MAX];
    legacy_write_replies_last: bool = [true, false];

    // JSON: commands.
    refuses_extra_arguments: bool = [false, true];
    has_format_option: bool = [true, false];
    missing_key_is_null: bool = [false, true];
    json_events_are_generic: bool = [false, true];
    get_skips_repeated_and_invalid_paths: bool = [true, false];
    mget_hides_errors: bool = [true, false];
    resp_floats_are_text: bool = [false, true];
    resp_nests_members: bool = [false, true];
    objkeys_of_other_type_is_empty: bool = [false, true];
    unsigned_is_integer: bool = [true, false];
    type_is_simple_string: bool = [false, true];
    type_is_nested_in_resp3: bool = [true, false];
    ranges_count_from_end: bool = [true, false];
    arrindex_tells_integers_from_floats: bool = [true, false];
    empty_array_takes_negative_index: bool = [false, true];
    arrpop_ignores_invalid_index: bool = [true, false];
    integer_overflow_fails: bool = [true, false];
    results_are_shortest_floats: bool = [true, false];
    results_are_numbers_in_resp3: bool = [true, false];
    checks_operand_first: bool = [false, true];
    toggle_needs_path: bool = [true, false];
    clear_keeps_floats: bool = [false, true];
    clears_strings_and_booleans: bool = [false, true];
    set_checks_root_first: bool = [false, true];
    set_without_match_is_null: bool = [true, false];
    set_of_root_removes_expiry: bool = [false, true];
    mset_below_missing_root_is_syntax_error: bool = [false, true];
    last_member_fills_gap: bool = [true, false];
    del_removes_empty_document: bool = [true, false];
    deleted_count(outermost: usize, matches: usize): usize = [outermost, matches];

    // JSON: errors.
    name_in_arity_error(name: &str): String = [name.to_owned(), name.to_uppercase()];
    missing_value_is_arity_error: bool = [true, false];
    invalid_value(error: &str): String = [format!("ERR {error}"), error.to_owned()];
    invalid_operand(error: &str): String = [format!("ERR {error}"), "WRONGTYPE Value is not a number".to_owned()];
    infinite_result(overflow: Text): Text = ["ERR result is not a number", overflow];
    syntax_error: Text = ["ERR syntax error", "SYNTAXERR Command syntax error"];
    too_deep: Text = ["ERR recursion limit exceeded", "LIMIT Document path nesting limit is exceeded"];
    not_a_document: Text = ["Existing key has wrong Redis type", "WRONGTYPE Not a JSON document key"];
    not_an_integer: Text = ["Couldn't parse as integer", "WRONGTYPE Value is not an integer"];
    not_a_number: Text = ["bad input number", "WRONGTYPE Value is not a number"];
    not_a_string: Text = ["WRONGTYPE wrong type of path value - expected string", "WRONGTYPE Value is not a string"];
    not_at_root: Text = ["ERR new objects must be created at the root", "SYNTAXERR A new Valkey key's path must be root"];
    no_key: Text = ["ERR could not perform this operation on a key that doesn't exist", "NONEXISTENT Document key does not exist"];
    no_key_to_search: Text = ["ERR Path does not exist", "NONEXISTENT Document key does not exist"];
    no_path: Text = ["ERR Path does not exist", "NONEXISTENT JSON path does not exist"];
    out_of_bounds: Text = ["ERR index out of bounds", "OUTOFBOUNDARIES Array index is out of bounds"];

    // Bloom filters.
    /// A new filter has the stored form of valkey-bloom, and takes the options of that form.
    creates_seeded_filters: bool = [false, true];
    bloom_replies_booleans: bool = [true, false];
    other_type_is_empty_filter: bool = [true, false];
    bloom_info_has_ratios: bool = [false, true];
    bloom_info_is_flat: bool = [false, true];
    unknown_bloom_info: Text = ["Invalid information value", "ERR invalid information value"];
    has_bloom_events: bool = [false, true];
}
