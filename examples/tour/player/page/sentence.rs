//! The sentences for commands and claims. `sentences.txt` has them, and describes its patterns.

use std::collections::BTreeMap;

/// The words of a command that the placeholders of a pattern stand for.
type Bindings<'a> = BTreeMap<char, &'a [&'a str]>;

/// Describes a command to these nodes, unless the table lacks it.
pub(super) fn of(algorithm: &str, words: &[&str], nodes: &[&str]) -> Option<String> {
    include_str!("sentences.txt").lines().find_map(|row| {
        let (pattern, text) = row.split_once(" => ")?;
        let (only, pattern) = pattern.split_once(": ").unwrap_or((algorithm, pattern));
        if only != algorithm {
            return None;
        }
        Some(fill(text, &bind(pattern, words, nodes)?))
    })
}

fn bind<'a>(pattern: &str, mut words: &'a [&'a str], nodes: &[&str]) -> Option<Bindings<'a>> {
    let mut bindings = Bindings::new();
    for part in pattern.split(' ') {
        let count = match part {
            "$*" => words.len(),
            "$N" | "$M" => {
                let names = words.iter().take_while(|it| nodes.contains(it));
                Some(names.count()).filter(|count| *count > 0)?
            }
            _ => 1,
        };
        let taken = words.split_off(..count)?;
        match part.strip_prefix('$') {
            Some(name) => _ = bindings.insert(name.chars().next()?, taken),
            None if taken == [part] => {}
            None => return None,
        }
    }
    words.is_empty().then_some(bindings)
}

fn fill(text: &str, bindings: &Bindings<'_>) -> String {
    let is_plural = bindings.get(&'N').is_some_and(|names| names.len() > 1);
    let mut agreed = String::new();
    for part in text.split(['{', '}']) {
        let (singular, plural) = part.split_once('|').unwrap_or((part, part));
        agreed += if is_plural { plural } else { singular };
    }

    let mut parts = agreed.split('$');
    let mut sentence = String::from_iter(parts.next());
    for part in parts {
        let mut rest = part.chars();
        let name = rest.next().unwrap();
        sentence += &match (name, bindings[&name]) {
            ('N' | 'M', [others @ .., last]) if !others.is_empty() => {
                format!("{} and {last}", others.join(", "))
            }
            (_, words) => words.join(" "),
        };
        sentence += rest.as_str();
    }
    sentence
}
