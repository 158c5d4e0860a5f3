//! Compiles Lua 5.1 from the crate `lua-src`, with the shorter paths of `shortcuts.h` and the hashes of `hashes.h`.
//!
//! The script copies Lua's source into the build directory, applies [`EDITS`] there, and compiles all files as one unit, so that the
//! compiler can inline across them. With `EAGLEDB_STOCK_LUA` set, it compiles Lua unchanged, for comparisons.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

/// The folder of this script and of its headers.
const FOLDER: &str = "src/stack/lua";

/// The files of the interpreter and of the libraries that scripts get.
const FILES: &str = "lapi lcode ldebug ldo ldump lfunc lgc llex lmem lobject lopcodes lparser lstate lstring ltable ltm lundump lvm lzio \
                     lauxlib lbaselib lmathlib lstrlib ltablib";

/// The text that precedes Lua's files in the single compilation unit.
const PRELUDE: &str = "#define luaall_c\n#define LUA_CORE\n#include <math.h>\n#include <stdio.h>\n#include <string.h>\n\
                       #include <locale.h>\n#include <stdint.h>\n\
                       #include \"lua.h\"\n#include \"lgc.h\"\n#include \"lstate.h\"\n#include \"ltable.h\"\n#include \"shortcuts.h\"\n\
                       #include \"hashes.h\"\n";

/// Each edit has a file, a text that occurs exactly once in that file, and its replacement. In the replacement, `@` stands for that text.
#[rustfmt::skip]
const EDITS: &[(&str, &str, &str)] = &[
    ("lvm", "{(pc) += (i); luai_threadyield(L);}", "eagle_jump(L, pc, i)"),
    ("lvm", "k = cl->p->k;", "@ eagle_count_entry(L, pc, cl->p);"),
    ("lvm", "(L->hookmask & (LUA_MASKLINE | LUA_MASKCOUNT)) &&", "eagle_is_hook_due(L)"),
    ("lvm", "(--L->hookcount == 0 || L->hookmask & LUA_MASKLINE)", ""),
    ("lvm", "case OP_GETGLOBAL: {", "@ if (eagle_get_field(L, cl->env, rawtsvalue(KBx(i)), ra)) continue;"),
    ("lvm", "case OP_GETTABLE: {", "@ if (eagle_get(L, RB(i), RKC(i), ra)) continue;"),
    ("lvm", "case OP_SETTABLE: {", "@ if (eagle_set(L, ra, RKB(i), RKC(i))) continue;"),
    ("lvm", "case OP_LT: {", "@ eagle_compare_numbers(<);"),
    ("lvm", "case OP_LE: {", "@ eagle_compare_numbers(<=);"),
    ("lvm", "const char *l = getstr(ls);", "if (eagle_orders_by_bytes()) return eagle_compare(ls, rs); @"),
    ("lvm", "lua_number2str(s, n);", "if (!eagle_write_integer(s, n)) @"),
    ("lobject", "char *endptr;", "@ if (eagle_read_integer(s, result)) return 1;"),
    ("lstring", "ts->tsv.len == l &&", "(ts->tsv.hash == h || eagle_is_long_key(ts)) && @"),
    ("lstring", "for (l1=l; l1>=step; l1-=step)", "h = eagle_text_hash(str, l); if (0)"),
    ("lstring", "gco2ts(p)->hash", "eagle_string_hash(rawgco2ts(p))"),
    ("ltable", "Node *mp = mainposition(t, key);", "eagle_prepare_key(key); @"),
    ("lstrlib", "case 'd':  case 'i': {", "@ if (form[2] == 0 && eagle_write_integer(buff, luaL_checknumber(L, arg))) break;"),
    // Lua copies a string of 100 bytes or more whole. It formats a shorter one, which a zero byte cuts short.
    ("lstrlib", "if (!strchr(form, '.') && l >= 100) {", "if (form[2] == 0 && l < 100) { memcpy(buff, s, l + 1); break; } @"),
];

/// The argument with which this script runs itself, to find Lua's source.
const LIST: &str = "--list-sources";

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    if env::args().any(|argument| argument == LIST) {
        let mut build = lua_src::Build::new();
        build.out_dir(out.join("lists")).try_build(lua_src::Lua51)?;
        return Ok(());
    }
    println!("cargo::rerun-if-changed={FOLDER}");
    println!("cargo::rerun-if-env-changed=EAGLEDB_STOCK_LUA");
    let is_stock = env::var_os("EAGLEDB_STOCK_LUA").is_some();
    match (!is_stock).then(|| find_source(&out)) {
        Some(Ok(source)) => return compile(&source, &out),
        Some(Err(error)) => {
            println!(
                "cargo::warning=Lua is built unchanged, so scripts run slower, and far slower on similar long strings: {error}"
            );
        }
        None => {}
    }
    let stock = lua_src::Build::new().try_build(lua_src::Lua51)?;
    stock.print_cargo_metadata();
    Ok(())
}

/// The folder of Lua's source. `lua-src` does not tell it, so this runs that crate's build with the compiler's option `-M`. The compiler
/// then writes the paths of its inputs in place of each object file, as a rule for make.
fn find_source(out: &Path) -> Result<PathBuf, Box<dyn Error>> {
    let flags = format!("{} -M", env::var("CFLAGS").unwrap_or_default());
    let mut listing = Command::new(env::current_exe()?);
    listing.arg(LIST).env("CFLAGS", flags).stdout(Stdio::null());
    listing.status()?;
    for entry in fs::read_dir(out.join("lists/lib"))? {
        let path = entry?.path();
        if !path.to_string_lossy().ends_with("lvm.o") {
            continue;
        }
        let rule = fs::read_to_string(path)?;
        let inputs = rule.split_once(": ").map_or("", |(_, inputs)| inputs);
        if let Some((folder, _)) = inputs.split_once("/lvm.c") {
            let folder = folder.trim_start_matches([' ', '\\', '\n']);
            let folder = folder.replace("\\ ", " ").replace("\\#", "#");
            return Ok(fs::canonicalize(folder.replace("$$", "$"))?);
        }
    }
    Err("the C compiler has not listed its inputs".into())
}

fn compile(source: &Path, out: &Path) -> Result<(), Box<dyn Error>> {
    let mut unit = PRELUDE.to_owned();
    for file in FILES.split_whitespace() {
        let mut text = fs::read_to_string(source.join(file).with_extension("c"))?;
        for (_, old, new) in EDITS.iter().filter(|(edited, ..)| *edited == file) {
            if text.matches(old).count() != 1 {
                return Err(format!("{file}.c does not have `{old}` exactly once").into());
            }
            text = text.replace(old, &new.replace('@', old));
        }
        unit += &text;
    }
    let path = out.join("lua.c");
    fs::write(&path, unit)?;
    let mut build = cc::Build::new();
    build.file(path).include(source).include(FOLDER);
    build.define("LUA_USE_POSIX", None).warnings(false);
    if env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some() {
        build.define("LUA_USE_APICHECK", None);
    }
    Ok(build.try_compile("lua5.1")?)
}
