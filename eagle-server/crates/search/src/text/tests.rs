use super::tables::{CHINESE_WORDS, FIRST_STEMMERS, MORE_STEMMERS};
use super::*;
use crate::examples::{hash, schema};
use crate::index::{Change, Index};

#[test]
fn words_have_the_sounds_that_redis_gives_them() {
    let pairs = "john:JN jon:JN smith:SM0 schmidt:XMT knight:NT laugh:LF xavier:SF michael:MKL thomas:TMS \
        accident:AKST jose:HS filipowicz:FLPT internationalization:ANTR été:T 123: 中文:";
    for (word, expected) in pairs.split(' ').filter_map(|pair| pair.split_once(':')) {
        let mut sound = Vec::new();
        push_sound(word.as_bytes(), &mut sound);
        assert_eq!(String::from_utf8_lossy(&sound), expected, "{word}");
    }
}

#[test]
fn chinese_is_split_by_the_dictionary_and_other_scripts_as_usual() {
    let (text, mut found) = ("中文包含英文的句子。Redis支持ＡＢ，a\\-b c", Vec::new());
    let split = chinese::words(text.as_bytes(), &mut |place, word| {
        found.push(format!(
            "{}={}",
            &text[place],
            String::from_utf8_lossy(word)
        ));
        Ok(())
    });
    assert_eq!(split, Ok(()));
    assert_eq!(
        found.join(" "),
        "中文=中文 包含=包含 英文=英文 的=的 句子=句子 Redis=redis 支持=支持 ＡＢ=ab a\\-b=a-b c=c"
    );
}

#[test]
fn the_later_languages_have_stems() {
    for (language, word, stem) in [
        ("catalan", "llibres", "llibr"),
        ("indonesian", "membaca", "baca"),
        ("malay", "membaca", "baca"),
        ("serbian", "knjigama", "knjig"),
    ] {
        let language = Language::parse(language.as_bytes()).unwrap();
        assert_eq!(language.stem(word.as_bytes()), Some(stem.into()));
    }
}

#[test]
fn the_forms_of_a_tagalog_word_have_its_root() {
    for forms in [
        "sulat sumulat sumusulat susulat sinulat isinulat isusulat sulatan sinusulatan nagsusulat nakapagsulat",
        "basa bumasa binabasa basahin nagbabasa pagbabasa",
        "kain kumain kumakain kakain pagkain kainin kakainin",
        "luto nagluluto niluto lutuin",
        "bayad bayaran binayaran nagbabayad",
        "ganda maganda pinakamaganda kagandahan",
        "alis umalis aalis umaalis inalis",
        "kanta kumanta kantahan",
        "niño",
    ] {
        let root = forms.split(' ').next().unwrap();
        forms
            .split(' ')
            .for_each(|form| assert_eq!(tagalog::stem(form), root, "{form}"));
    }
}

#[test]
fn the_tables_have_the_versions_that_indexes_record() {
    let lock = include_str!("../../../../../Cargo.lock");
    for table in [FIRST_STEMMERS, MORE_STEMMERS, CHINESE_WORDS] {
        let (name, version) = table.split_once(' ').unwrap();
        assert!(
            lock.contains(&format!("name = \"{name}\"\nversion = \"{version}\"")),
            "{table}"
        );
    }
}

#[test]
fn an_index_opens_only_with_the_tables_that_made_it() {
    let mut index = Index::new(schema("i LANGUAGE_FIELD l SCHEMA t TEXT").into());
    let document = hash(index.schema(), "l=irish&t=leabhair").unwrap().unwrap();
    index.apply(vec![Change::Put(document)]);
    index.seal();
    let (manifest, line) = (index.manifest(), tables(index.schema()));
    let open = |manifest: &[u8]| Index::open(index.schema().clone(), manifest, index.parts()).err();
    assert_eq!(open(&manifest), None);
    for other in ["".into(), line.replace(CHINESE_WORDS, "jieba-rs 0.1.0")] {
        let error = open(&[other.as_bytes(), &manifest[line.len()..]].concat());
        assert!(error.unwrap().contains("other tables"));
    }
}
