//! The elements of SVG images.

use alloc::string::String;
use core::fmt::{self, Write};

use super::names::Entry;

/// Six colours of Okabe and Ito (2008), which are distinguishable with any kind of colour blindness
/// and visible on white and on black. Further nodes use the same colours again.
const COLOURS: [&str; 6] = [
    "#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00",
];

/// The maximum width of a letter in common fonts.
pub(super) const LETTER: f64 = 8.0;
/// The height of a line of text.
pub(super) const LINE: f64 = 22.0;

/// The style sheet. All rules are under one class, so that the image can be embedded in a page.
const STYLE: &str = "\
.synod{font:13px system-ui,sans-serif;color:#222}
.synod .page{fill:#fff}
.synod text{fill:#222}
.synod .middle{text-anchor:middle}
.synod .end{text-anchor:end}
.synod .large{font-size:30px;text-anchor:middle}
.synod .mark{stroke:#222;stroke-width:2}
.synod circle{fill:none;stroke:currentColor}
.synod .flow{fill:currentColor;fill-opacity:.6}
.synod:has(.part:hover) .part:not(:hover){opacity:.2}
@media(prefers-color-scheme:dark){
.synod{color:#e4e4e4}
.synod .page{fill:#15171c}
.synod text{fill:#e4e4e4}
.synod .mark{stroke:#e4e4e4}
}
";

/// Starts an image. The origin has the given distances from the left and from the top, and is in
/// the middle of the height.
pub(super) fn open(f: &mut String, title: &str, [left, top]: [f64; 2], width: f64) -> fmt::Result {
    let height = 2.0 * top;
    writeln!(
        f,
        r#"<svg xmlns="http://www.w3.org/2000/svg" class="synod" width="{width}" height="{height}" viewBox="-{left} -{top} {width} {height}">
<title>{title}</title>
<style>
{STYLE}</style>
<rect class="page" x="-{left}" y="-{top}" width="{width}" height="{height}"/>"#
    )
}

/// Ends an image.
pub(super) fn close(f: &mut String) -> fmt::Result {
    f.write_str("</svg>\n")
}

/// Draws a group of elements that is highlighted and shows its title when the pointer is on it.
pub(super) fn part(
    f: &mut String,
    colour: &str,
    title: &str,
    draw: impl FnOnce(&mut String) -> fmt::Result,
) -> fmt::Result {
    write!(f, r#"<g class="part" color="{colour}">"#)?;
    write!(f, "<title>{}</title>", escape(title))?;
    draw(f)?;
    f.write_str("</g>\n")
}

/// Returns the colour of the entry at this index.
pub(super) fn colour(entry: Entry, index: usize) -> &'static str {
    match entry {
        Entry::Node(_) => COLOURS[index % COLOURS.len()],
        Entry::Others(_) => "#8a8a8a",
    }
}

/// Writes a text. The class determines whether its start, middle or end is at `x`. Its vertical
/// middle is at `y`.
pub(super) fn text(f: &mut String, class: &str, [x, y]: [f64; 2], text: &str) -> fmt::Result {
    write!(
        f,
        r#"<text class="{class}" x="{x:.1}" y="{y:.1}" dy=".35em">"#
    )?;
    write!(f, "{}</text>", escape(text))
}

/// Draws a bar from its upper left corner.
pub(super) fn bar(
    f: &mut String,
    colour: &str,
    [x, y]: [f64; 2],
    [width, height]: [f64; 2],
) -> fmt::Result {
    write!(
        f,
        r#"<rect fill="{colour}" x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}"/>"#
    )
}

/// Draws a mark across a bar.
pub(super) fn mark(f: &mut String, [x, y]: [f64; 2]) -> fmt::Result {
    write!(f, r#"<path class="mark" d="M{x:.1} {:.1}v16"/>"#, y - 8.0)
}

/// Escapes the special characters of XML.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}
