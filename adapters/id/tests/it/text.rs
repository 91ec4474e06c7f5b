//! Ids as text.

use serde::{Deserialize, Serialize};
use synod_id::{Base10, Id, InvalidId, Kind};

use crate::support::{Random, assert_fails, plain};

crate::tests! { plain:
    text_agrees_with_division_and_sorts_as_the_numbers,
    pasted_text_is_read,
    an_id_that_is_none_names_the_cause,
    any_text_is_read_or_refused,
    a_printed_text_is_read_as_a_pasted_one,
    serde_uses_text_unless_asked,
    decimal_kinds_print_and_read_their_numbers,
    a_decimal_kind_refuses_all_other_texts,
}

enum LineItem {}

impl Kind for LineItem {
    const PREFIX: &str = "line_item";
}

fn text_agrees_with_division_and_sorts_as_the_numbers() {
    let digits = ('0'..='9').chain('A'..='Z');
    let digits: Vec<char> = digits.filter(|c| !"ILOU".contains(*c)).collect();
    let mut random = Random(1);
    let mut numbers = vec![0, i64::MAX as u64];
    numbers.extend((0..2000).map(|index| random.below(2 << (index % 63))));
    numbers.sort_unstable();
    let mut texts = Vec::new();
    for number in numbers {
        let digit = |power| digits[(number / 32_u64.pow(power) % 32) as usize];
        let text: String = (0..13).rev().map(digit).collect();
        let id: Id = Id::try_from(number).unwrap();
        assert_eq!((id.to_string(), text.parse()), (text.clone(), Ok(id)));
        texts.push(text);
    }
    assert!(texts.is_sorted() && texts.is_sorted_by_key(|text| text.to_lowercase()));
}

fn pasted_text_is_read() {
    for text in [
        "line_item_0011ABCDEFGHZ",
        "LINE_ITEM_oOiLabcdefghz",
        " \tline_item_0011-ABCD-EFGH-Z\r\n",
        "\u{feff}line_item_00Il\u{2011}ABCD\u{2013}EFGHZ\u{a0}\u{200b}",
    ] {
        let id = Id::<LineItem>::parse(text).unwrap();
        assert_eq!(id.to_string(), "line_item_0011ABCDEFGHZ");
    }
}

fn an_id_that_is_none_names_the_cause() {
    for (text, cause) in [
        ("", "has 0 digits, and must have 13"),
        ("0011ABCDEFGH", "\"0011ABCDEFGH\" has 12 digits"),
        (
            "1541815603606036480",
            "has 19 digits, and must have 13 of base 32",
        ),
        ("0011ABCDEFGHU", "contains 'U'"),
        ("0011 ABCDEFGHZ", "contains ' '"),
        ("\"0011ABCDEFGHZ\"", "contains '\"'"),
        ("0011АBCDEFGHZ", "contains 'А' (U+0410)"),
        ("0011\nABCDEFGHZ", "\"0011\\nABCDEFGHZ\" contains '\\n'"),
        (
            "8000000000000",
            "9223372036854775808 must be at least 0 and less than 2^63",
        ),
        ("ZZZZZZZZZZZZZ", "less than 2^63"),
        ("user_0011ABCDEFGHZ", "must not have a prefix"),
    ] {
        assert_fails(Id::<()>::parse(text), cause);
    }
    for text in ["0011ABCDEFGHZ", "item_0011ABCDEFGHZ", "_0011ABCDEFGHZ"] {
        assert_fails(
            Id::<LineItem>::parse(text),
            "must begin with \"line_item_\"",
        );
    }
    assert_fails(Id::<()>::try_from(-1_i64), "the id -1 must be at least 0");
    let (text, digits) = ("Z".repeat(64), 100_000);
    assert_eq!(
        Id::<()>::parse(&"Z".repeat(digits)),
        Err(InvalidId::Length { text, digits })
    );
}

fn any_text_is_read_or_refused() {
    let (mut random, mut read) = (Random(2), 0);
    for _ in 0..5000 {
        let mut text: Vec<char> = "line_item_0011ABCDEFGHZ".chars().collect();
        for _ in 0..=random.below(3) {
            let at = random.below(text.len() as u64) as usize;
            let new = random.pick(&['-', '_', ' ', 'o', 'u', '9', 'é', '\0', '\u{10ffff}']);
            text.splice(at..at + random.below(2) as usize, [new]);
        }
        if let Ok(id) = Id::<LineItem>::parse(&String::from_iter(text)) {
            assert_eq!(id.to_string().parse(), Ok(id));
            read += 1;
        }
    }
    assert!((100..4000).contains(&read), "{read}");
}

fn a_printed_text_is_read_as_a_pasted_one() {
    fn compare<K: Kind>(random: &mut Random) {
        let bits = random.below(63);
        let id = Id::<K>::try_from(random.below(2 << bits)).unwrap();
        let mut text = id.to_string();
        assert_eq!(text, format!("{id}"));
        let at = random.below(text.len() as u64) as usize;
        text.replace_range(at..=at, &char::from(random.below(256) as u8).to_string());
        // Only the reader of pasted texts skips the space.
        assert_eq!(Id::<K>::parse(&text), Id::parse(&format!(" {text}")));
    }

    let mut random = Random(3);
    for _ in 0..5000 {
        compare::<()>(&mut random);
        compare::<LineItem>(&mut random);
        compare::<Base10>(&mut random);
        compare::<Ticket>(&mut random);
    }
}

fn serde_uses_text_unless_asked() {
    #[derive(Serialize, Deserialize, PartialEq, Debug)]
    struct Row(Id<LineItem>, #[serde(with = "synod_id::as_number")] Id);

    let id: Id = Id::try_from(33_u64).unwrap();
    let (row, json) = (Row(id.with_kind(), id), r#"["line_item_0000000000011",33]"#);
    assert_eq!(serde_json::to_string(&row).unwrap(), json);
    let read = serde_json::from_str::<Row>;
    assert_eq!(read(json).unwrap(), row);
    assert_fails(
        read("[33,33]"),
        "expected an id as text, such as \"line_item_",
    );
    assert_fails(read(r#"["line_item_11",33]"#), "has 2 digits");
    assert_fails(
        read(&json.replace("33", "9223372036854775808")),
        "less than 2^63",
    );
}

enum Ticket {}

impl Kind for Ticket {
    const PREFIX: &str = "ticket";
    const IS_DECIMAL: bool = true;
}

fn decimal_kinds_print_and_read_their_numbers() {
    let powers = (0..19).map(|power| 10_u64.pow(power));
    for number in powers.chain([0, 42, i64::MAX as u64]) {
        let id = Id::<Base10>::try_from(number).unwrap();
        assert_eq!(id.to_string(), number.to_string());
        assert_eq!(number.to_string().parse(), Ok(id));
    }
    let ticket = Id::<Ticket>::parse(" TICKET_42\n").unwrap();
    assert_eq!(ticket.to_string(), "ticket_42");

    let json = r#"["1212092628029698048",null]"#;
    let read = serde_json::from_str::<Vec<Option<Id<Base10>>>>;
    let ids = read(json).unwrap();
    assert_eq!(ids[0].map(u64::from), Some(1_212_092_628_029_698_048));
    assert_eq!(serde_json::to_string(&ids).unwrap(), json);
    // JavaScript may have rounded a number.
    assert_fails(read("[42]"), "such as \"4503599627370496\"");
}

fn a_decimal_kind_refuses_all_other_texts() {
    // Only the type decides the base of 13 decimal digits.
    let both = "1000000000000";
    assert_eq!(Id::<()>::parse(both).map(u64::from), Ok(1 << 60));
    assert_eq!(Id::<Base10>::parse(both).map(u64::from), Ok(10_u64.pow(12)));

    let base32 = Id::<()>::try_from(33_u64).unwrap().to_string();
    let long = "9".repeat(100);
    for text in [&base32, "", "+1", "-1", "-0", "1-2", "1O", "1e3", &long] {
        assert_fails(Id::<Base10>::parse(text), "must be a decimal number");
    }
    assert_fails(Id::<Base10>::parse("9223372036854775808"), "less than 2^63");
    assert_fails(Id::<Base10>::parse("ticket_42"), "must not have a prefix");
    assert_fails(Id::<Ticket>::parse("42"), "must begin with \"ticket_\"");
}
