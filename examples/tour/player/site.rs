//! The files of the pages: one for each schedule, their index, and those of a reader's own files.

#[cfg(test)]
mod tests;

use std::path::{MAIN_SEPARATOR, Path, PathBuf};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use synod_hashring::KeyHash;
use synod_testkit::transcript::{Line, play};

use crate::{ALGORITHMS, escape, load, page, path_of, save, schedules};

/// The characters that the path of an address escapes.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b':')
    .remove(b'.')
    .remove(b'-')
    .remove(b'_');

/// The schedules of one topic, each with its title.
struct Section<'a> {
    heading: &'a str,
    schedules: Vec<(&'a str, &'a str)>,
}

/// Writes the pages of all schedules, and returns the path of their index.
pub(crate) fn write_all(directory: &Path) -> Result<PathBuf, String> {
    let names = schedules();
    let mut contents = String::new();
    let mut list = String::new();
    for (number, section) in (1..).zip(sections(&names)) {
        let heading = section.heading;
        contents += &format!("<li><a href=\"#part-{number}\">{heading}</a></li>\n");
        list += &format!("<h2 id=\"part-{number}\">{heading}</h2>\n");
        for (name, title) in section.schedules {
            // A reader's copy that cannot be read must not keep the other pages from them.
            let Ok(text) = load(&path_of(name)).inspect_err(|why| eprintln!("{why}")) else {
                continue;
            };
            let lines = play(ALGORITHMS, &text);
            write_page(&page_of(directory, name), name, &lines)?;
            list += &entry(name, title, &page::paragraph(&lines));
        }
    }
    let path = directory.join("index.html");
    let index = format!(
        include_str!("site/index.html"),
        contents = contents,
        list = list
    );
    write(&path, &index)?;
    Ok(path)
}

/// Writes the page of any file, and returns its path. Each file has its own, whatever its name.
pub(crate) fn write_own(
    directory: &Path,
    file: &Path,
    lines: &[Line<'_>],
) -> Result<PathBuf, String> {
    let title = file.file_stem().unwrap_or_default().to_string_lossy();
    let plain = title.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
    // A pipe has no canonical path.
    let file = file.canonicalize().unwrap_or_else(|_| file.into());
    let hash = KeyHash::of(file.as_os_str().as_encoded_bytes()).0;
    let path = page_of(directory, &format!("own/{plain:.40}-{hash:016x}"));
    write_page(&path, &title, lines)?;
    Ok(path)
}

pub(crate) fn page_of(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("{name}.html"))
}

/// Returns the address under which a browser opens a file.
pub(crate) fn address(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.into());
    let mut bytes = path.into_os_string().into_encoded_bytes();
    for byte in &mut bytes {
        if char::from(*byte) == MAIN_SEPARATOR {
            *byte = b'/';
        }
    }
    // On Windows, a path begins with its drive.
    let bytes = bytes.strip_prefix(b"/").unwrap_or(&bytes);
    format!("file:///{}", percent_encode(bytes, ESCAPED))
}

/// Orders these schedules as `contents.txt` does. Those that it lacks come last.
fn sections(names: &[String]) -> Vec<Section<'_>> {
    let mut others = Vec::from_iter(names.iter().map(|name| (&**name, &**name)));
    let mut sections = Vec::new();
    for paragraph in include_str!("site/contents.txt").split("\n# ").skip(1) {
        let mut rows = paragraph.lines();
        let heading = rows.next().unwrap();
        let schedules = Vec::from_iter(rows.filter_map(|row| row.split_once(" => ")));
        others.retain(|(name, _)| schedules.iter().all(|(listed, _)| listed != name));
        sections.push(Section { heading, schedules });
    }
    if !others.is_empty() {
        sections.push(Section {
            heading: "Other schedules",
            schedules: others,
        });
    }
    sections
}

/// Describes a schedule in the index.
fn entry(name: &str, title: &str, about: &str) -> String {
    let target = percent_encode(name.as_bytes(), ESCAPED);
    let [name, title, about] = [name, title, about].map(escape);
    format!(
        "<p><a href=\"./{target}.html\">{title}</a> <code class=\"name\">{name}</code><br>{about}</p>\n"
    )
}

/// Writes a page, which must be one folder below the index.
fn write_page(path: &Path, title: &str, lines: &[Line<'_>]) -> Result<(), String> {
    let name = "<b>synod</b>";
    let header = format!("{name} · <a href=\"../index.html\">All runs</a>");
    write(
        path,
        &page::trace(title, lines).html().replacen(name, &header, 1),
    )
}

fn write(path: &Path, html: &str) -> Result<(), String> {
    save(path, html).map_err(|why| format!("cannot write {}: {why}", path.display()))
}
