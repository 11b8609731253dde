use super::Patterns;
use crate::bounds::Steps;
use proptest::prelude::*;

/// Returns the result for each text, as `+`, `-` or a flaw.
fn results(pattern: &str, texts: &[&str]) -> String {
    let mut patterns = Patterns::default();
    let compiled = patterns.get(pattern);
    let each = texts.iter().map(|text| match compiled.matches(text, &mut Steps::for_bytes(text.len())) {
        Ok(matches) => if matches == Some(true) { "+" } else { "-" }.to_string(),
        Err(flaw) => flaw.to_string(),
    });
    patterns.unchecked.map_or_else(|| each.collect(), |flaw| flaw.to_string())
}

#[track_caller]
fn each_takes_one_text_and_refuses_another(rows: &[(&str, &str, &str)]) {
    for (pattern, good, bad) in rows {
        assert_eq!(results(pattern, &[good, bad]), "+-", "{pattern}");
    }
}

#[test]
fn patterns_of_ecma_262_and_its_annex_are_checked() {
    each_takes_one_text_and_refuses_another(&[
        ("^{.*}$", "{a}", "a"),
        ("^a{,2}]$", "a{,2}]", "aa]"),
        (r"^\d[\w-.]$", "1-", "٣a"),
        (r"^\s$", "\u{feff}", "\u{85}"),
        ("^.$", "😀", "\r"),
        ("^a$", "a", "a\n"),
        ("^[^][]?$", "\n", "ab"),
        (r"^[[&~]\_\/\cJ\101\0\x4g$", "[_/\nA\0x4g", "a"),
        (r"^\ud83d\ude00\u{1f600}[\u0000-\udfff]$", "😀😀a", "😀😀\u{e000}"),
        (r"^\p{Script=Greek}\P{Lu}$", "αa", "αA"),
        (r"\bid\b", "an id.", "idle"),
        (r"\Bd", "id", "d"),
        (r"^(?=.*\d)(?!.*x).{3,}$", "ab1", "ab1x"),
        (r"(?<=^a+)b(?<!aab)", "ab", "aab"),
        (r#"^(["'])(?<word>\w+?)-\k<word>\1$"#, "'a-a'", "'a-a\""),
        (r"^(?:(a)|b)+\1$", "ab", "aba"),
        (r"^(?:a*)*b(?=$)", "aab", "aa"),
    ]);
}

#[test]
fn patterns_of_java_are_checked() {
    each_takes_one_text_and_refuses_another(&[
        (r"^\p{Alnum}+$", "a1", "é"),
        (r"^\p{Punct}\p{XDigit}\p{IsLatin}\pL$", "$féж", "$géж"),
        ("(?i)^é[a-c](?-i)d$", "ÉBd", "ÉBD"),
        (r"^(?i:(a)\1)b$", "aAb", "aAB"),
        ("(?ms)^a.b$", "x\na\nb\ny", "xa\nb"),
        ("(?x) ^ a + # letters\n $", "aa", "a "),
        (r"(?U)^\w$", "é", "-"),
        (r"\A\Q.*\E\h\R\x{41}\Z", ".* \r\nA\n", "ab \nA"),
        ("^[a-z&&[^x]]$", "a", "x"),
        ("^[^]]+$", "ab", "a]"),
        ("^(a++a|(?>b|bc)d)$", "bd", "aa"),
    ]);
}

#[test]
fn large_counts_of_unicode_classes_are_checked_with_little_memory() {
    let rows = [
        (r"^\p{L}[\p{L}\p{N} ]{0,255}$", "é".repeat(256), "é".repeat(257)),
        (r"^\p{L}[\p{L} '-]{0,49}$", "Zoë O'Neil".into(), "Zoë 1".into()),
        (r"^\S.{0,1023}$", "a".repeat(900), format!(" {}", "a".repeat(899))),
        (r"^\p{L}{1,500} \p{L}{1,500}$", format!("{0} {0}", "ж".repeat(500)), format!("{} a", "ж".repeat(501))),
        ("^((a{100}){100}){100}$", "a".repeat(1_000_000), "a".repeat(999_999)),
    ];
    for (pattern, good, bad) in &rows {
        each_takes_one_text_and_refuses_another(&[(pattern, good, bad)]);
        let mut patterns = Patterns::default();
        patterns.get(pattern);
        assert!(patterns.bytes < 64 << 10, "{pattern} takes {} bytes", patterns.bytes);
    }
}

#[test]
fn a_pattern_that_cannot_be_checked_says_why() {
    let deep = "(".repeat(10_000);
    let rows = [
        ("*.txt", "a count has nothing to repeat"),
        ("(a", "a group has no end"),
        ("[z-a]", "a range of letters goes downward"),
        (r"\p{Klingon}", r"\p{Klingon} is no known property"),
        ("(?R)", "(?R begins no known kind of group"),
        (&deep, "it is too large"),
        (&r"(?i)\P{L}".repeat(10_000), "it is too large"),
    ];
    for (pattern, reason) in rows {
        assert!(results(pattern, &[]).contains(&format!("cannot be checked: {reason}")), "{pattern:.20}");
    }
}

#[test]
fn the_deepest_pattern_fits_the_stack_and_a_schema_may_have_many() {
    for last in ["", "+"] {
        let deep = crate::testing::nested("(b|a", "", &format!("){{1,2}}{last}{{1}}{last}"), 64);
        assert_eq!(results(&format!("^{deep}$"), &["ab", "c"]), "+-");
    }
    let mut patterns = Patterns::default();
    (0..1_000).for_each(|n| _ = patterns.get(&format!("(?={n}){}", "[Aa][Bb]".repeat(25))));
    assert_eq!(patterns.unchecked, None);
}

#[test]
fn only_backtracking_can_reach_a_limit() {
    let text = format!("{}!", "a".repeat(10_000));
    assert_eq!(results("^(a+)+$", &[&text]), "-");
    assert_eq!(results("^(?=a)(a+)+$", &[&text[9_960..]]), "it needs too many steps to be checked");
    assert_eq!(results("(?=(|a){1000000})", &["a"]), "a pattern needs too much memory to be checked");
}

#[test]
fn a_repeated_group_behind_a_look_ahead_takes_a_text_of_a_whole_batch() {
    let text = "a".repeat(1_000_000);
    for pattern in [r"^(?!\s)(.|\n)*$", r"^(?:(?!\.\.).)*$", r"^(?=a)(?:(?!\s)\w)+$"] {
        assert_eq!(results(pattern, &[&text, " .."]), "+-", "{pattern}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]

    /// An empty look-ahead changes nothing but the engine.
    #[test]
    fn both_engines_agree(
        pattern in r"\^?((a|é|\.|\[\^a\]|\(a\|é?é\)|\(a\*é\?\)|\(a\|é\)|\(a\+é\?\))(\*|\+|\+\?|\?|\{2\}|\{1,3\})?){1,4}\$?",
        texts in prop::collection::vec("[aéb]{0,6}", 16),
    ) {
        let texts = Vec::from_iter(texts.iter().map(String::as_str));
        prop_assert_eq!(results(&pattern, &texts), results(&format!("(?=){pattern}"), &texts));
    }
}
