//! Plots as SVG. Direction, signs and letters carry the meaning, and colours only repeat it.

use std::ops::Range;

use plotters::coord::Shift;
use plotters::coord::ranged1d::{AsRangedCoord, ValueFormatter};
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use crate::data::{Row, Table};
use crate::statistics::{Spread, Verdict, distinct};
use crate::text::number;
use crate::{Metric, Result};

/// The width at which the text of a plot is still readable on a phone.
pub(crate) const WIDTH: u32 = 380;

const INK: RGBColor = RGBColor(28, 35, 48);
const GRID: RGBColor = RGBColor(226, 230, 236);
const GREY: RGBColor = RGBColor(140, 148, 160);
const AZURE: RGBColor = RGBColor(0, 114, 178);
const RUST: RGBColor = RGBColor(213, 94, 0);
const TEAL: RGBColor = RGBColor(0, 135, 100);
const PLUM: RGBColor = RGBColor(170, 80, 140);
const LINES: [RGBColor; 6] = [AZURE, RUST, TEAL, PLUM, INK, GREY];

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type Pixels = Vec<(i32, i32)>;
type Points = Vec<(f64, f64)>;

/// Draws each ratio as a bar from 1. The axis is logarithmic and symmetric, so a loss is as long as an equal win.
pub(crate) fn ratios(width: u32, ratios: &[(String, Spread)]) -> Result<String> {
    let extremes = ratios
        .iter()
        .flat_map(|(_, ratio)| [ratio.high, 1.0 / ratio.low]);
    let step = extremes.fold(4.0, f64::max).sqrt().log2().ceil().exp2();
    let ticks = [-2, -1, 0, 1, 2].map(|power| step.powi(power));
    let axis = (ticks[0]..ticks[4])
        .log_scale()
        .with_key_points(ticks.into());

    svg(width, 38 * ratios.len() as u32 + 44, |area| {
        let mut chart = ChartBuilder::on(area)
            .margin_left(22)
            .margin_right(22)
            .x_label_area_size(42)
            .build_cartesian_2d(axis, ratios.len() as f64..0.0)?;
        chart
            .configure_mesh()
            .disable_y_mesh()
            .bold_line_style(GRID)
            .axis_style(GREY)
            .label_style(font(HPos::Center))
            .x_label_formatter(&|&x| {
                if x < 1.0 {
                    format!("1/{}", 1.0 / x)
                } else {
                    format!("{x}×")
                }
            })
            .x_desc("← worse · better →")
            .draw()?;

        for (row, (label, ratio)) in ratios.iter().enumerate() {
            let (sign, colour) = match ratio.verdict() {
                Verdict::Ahead => ('▲', AZURE),
                Verdict::Level => ('≈', GREY),
                Verdict::Behind => ('▼', RUST),
            };
            let at = |x, down| chart.backend_coord(&(x, row as f64 + down));
            let line = |from, to| area.draw(&PathElement::new([from, to], INK));
            area.draw(&Rectangle::new(
                [at(1.0, 0.56), at(ratio.median, 0.94)],
                colour.mix(0.8).filled(),
            ))?;
            line(at(ratio.low, 0.75), at(ratio.high, 0.75))?;
            for end in [ratio.low, ratio.high] {
                line(at(end, 0.65), at(end, 0.85))?;
            }

            let (_, y) = at(1.0, 0.3);
            let value = format!("{}× {sign}", number(ratio.median));
            area.draw_text(&shorten(label, width), &font(HPos::Left), (4, y))?;
            // The reader's font may be wider than `shorten` assumes.
            let room = [(width as i32 - 68, y - 9), (width as i32, y + 9)];
            area.draw(&Rectangle::new(room, WHITE.filled()))?;
            area.draw_text(&value, &font(HPos::Right), (width as i32 - 4, y))?;
        }
        Ok(())
    })
}

/// Draws latency against throughput, with a line for each subject through its cases.
pub(crate) fn curve(table: &Table, [rate, latency]: &[Metric; 2]) -> Result<String> {
    let point = |row: &Row| Some((row.spread(rate)?.median, row.spread(latency)?.median));
    let names = distinct(table.rows.iter().map(|row| &row.subject.name));
    let series = Vec::from_iter(names.iter().map(|&name| {
        let rows = table.rows.iter().filter(|row| row.subject.name == *name);
        Vec::from_iter(rows.filter_map(point).filter(|&(x, y)| x > 0.0 && y > 0.0))
    }));
    let decade = |value: f64, round: fn(f64) -> f64| 10_f64.powf(round(value.log10()));
    let [x, y] = bounds(series.iter().flatten())
        .map(|range| decade(range.start * 0.99, f64::floor)..decade(range.end, f64::ceil));

    svg(WIDTH, 284 + 20 * names.len() as u32, |area| {
        let (above, _) = area.split_vertically(280);
        let x = (x.log_scale(), &*rate.name);
        let y = (y.log_scale(), &*latency.name);
        let pixels = lines(&above, x, y, &series)?;

        for (index, (mut marks, letter)) in pixels.into_iter().zip('A'..).enumerate() {
            let legend = 292 + 20 * index as i32;
            let name = shorten(names[index], WIDTH);
            area.draw_text(&name, &font(HPos::Left), (28, legend))?;
            marks.push((12, legend));
            for mark in marks {
                area.draw(&Circle::new(mark, 8, LINES[index % LINES.len()].filled()))?;
                area.draw_text(&letter.to_string(), &font(HPos::Center).color(&WHITE), mark)?;
            }
        }
        Ok(())
    })
}

/// Draws the rate of one row around a fault. The rows of a table share the axis of time.
pub(crate) fn timeline(table: &Table, row: &Row) -> Result<String> {
    let [time, _] = bounds(table.rows.iter().flat_map(|row| &row.timeline));
    let [_, rate] = bounds(&row.timeline);
    let top = rate.end.max(1.0) * 1.1;
    let series = [row.timeline.clone(), vec![(0.0, 0.0), (0.0, top)]];

    let x = (time, "ms since the fault");
    let y = (0.0..top, "requests/s");
    svg(WIDTH, 190, |area| lines(area, x, y, &series).map(drop))
}

/// Draws lines on two named axes, and returns the pixels of their points.
fn lines<A>(area: &Area<'_>, x: (A, &str), y: (A, &str), series: &[Points]) -> Result<Vec<Pixels>>
where
    A: AsRangedCoord<Value = f64, CoordDescType: ValueFormatter<f64>>,
{
    let tick = |&value: &f64| match value {
        1e4.. => format!("{}k", (value / 1e3) as f32),
        _ => (value as f32).to_string(),
    };
    let mut chart = ChartBuilder::on(area)
        .margin_top(10)
        .margin_right(22)
        .x_label_area_size(42)
        .y_label_area_size(58)
        .build_cartesian_2d(x.0, y.0)?;
    chart
        .configure_mesh()
        .max_light_lines(0)
        .bold_line_style(GRID)
        .axis_style(GREY)
        .label_style(font(HPos::Center))
        .x_labels(7)
        .y_labels(6)
        .x_label_formatter(&tick)
        .y_label_formatter(&tick)
        .x_desc(x.1)
        .y_desc(y.1)
        .draw()?;

    for (points, colour) in series.iter().zip(LINES.iter().cycle()) {
        chart.draw_series(LineSeries::new(points.clone(), colour.stroke_width(2)))?;
    }
    let pixels = |points: &Points| points.iter().map(|it| chart.backend_coord(it)).collect();
    Ok(series.iter().map(pixels).collect())
}

fn bounds<'a>(points: impl IntoIterator<Item = &'a (f64, f64)>) -> [Range<f64>; 2] {
    let (xs, ys): (Vec<_>, Vec<_>) = points.into_iter().copied().unzip();
    [xs, ys].map(|values| Spread::of(&values).map_or(1.0..1.0, |all| all.low..all.high))
}

fn svg(width: u32, height: u32, draw: impl FnOnce(&Area<'_>) -> Result) -> Result<String> {
    let mut text = String::new();
    let area = SVGBackend::with_string(&mut text, (width, height)).into_drawing_area();
    area.fill(&WHITE)?;
    draw(&area)?;
    area.present()?;
    drop(area);
    Ok(text)
}

fn font(anchor: HPos) -> TextStyle<'static> {
    let font = ("sans-serif", 15.5).into_font();
    font.color(&INK).pos(Pos::new(anchor, VPos::Center))
}

/// Cuts a label that would reach the figure beside it. The table has the whole text.
fn shorten(label: &str, width: u32) -> String {
    match label.char_indices().nth((width as usize - 74) / 6) {
        Some((end, _)) => format!("{}…", &label[..end]),
        None => label.into(),
    }
}
