//! The text format of INFO: sections of `name:value` lines.

use super::distribution::Latencies;
use super::stats::CommandTotals;
use std::fmt::Display;
use std::io::Write;

/// An INFO reply being written.
#[derive(Default, Debug)]
pub struct Report {
    text: Vec<u8>,
}

impl Report {
    /// Starts a section. Sections are separated by an empty line.
    pub fn section(&mut self, title: &str) {
        /// Enough for the default sections.
        const USUAL_BYTES: usize = 6 << 10;
        if self.text.is_empty() {
            self.text.reserve(USUAL_BYTES);
        } else {
            self.text.extend_from_slice(b"\r\n");
        }
        self.line(format_args!("# {title}"));
    }

    /// Adds a `name:value` line. The value must not contain line breaks.
    pub fn field(&mut self, name: &str, value: impl Display) {
        self.text.extend_from_slice(name.as_bytes());
        self.text.push(b':');
        self.line(format_args!("{value}"));
    }

    /// Adds several fields whose values are integers. This is much faster than formatting them.
    pub fn integers<V: itoa::Integer>(&mut self, fields: &[(&str, V)]) {
        let mut digits = itoa::Buffer::new();
        for (name, value) in fields {
            self.text.extend_from_slice(name.as_bytes());
            self.text.push(b':');
            self.text
                .extend_from_slice(digits.format(*value).as_bytes());
            self.text.extend_from_slice(b"\r\n");
        }
    }

    /// Adds several fields of one type.
    pub fn fields<V: Display>(&mut self, fields: &[(&str, V)]) {
        for (name, value) in fields {
            self.field(name, value);
        }
    }

    /// Adds a `cmdstat_` line.
    pub fn command(&mut self, name: &str, totals: &CommandTotals) {
        let us = totals.nanos / 1000;
        let per_call = us as f64 / totals.calls.max(1) as f64;
        self.line(format_args!(
            "cmdstat_{name}:calls={},usec={us},usec_per_call={per_call:.2},rejected_calls={},failed_calls={}",
            totals.calls, totals.rejected, totals.failed
        ));
    }

    /// Adds an `errorstat_` line. Characters that would end the name or the line are replaced; the code need not be
    /// valid text.
    pub fn error(&mut self, code: &[u8], count: u64) {
        self.text.extend_from_slice(b"errorstat_");
        let safe = code.iter().map(|byte| match byte {
            b'#' | b':' | b'\r' | b'\n' => b'_',
            byte => *byte,
        });
        self.text.extend(safe);
        self.line(format_args!(":count={count}"));
    }

    /// Adds a `latency_percentiles_usec_` line.
    pub fn percentiles(&mut self, name: &str, latencies: &Latencies, percentiles: &[f64]) {
        let _ = write!(self.text, "latency_percentiles_usec_{name}:");
        for (index, percentile) in percentiles.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            let nanos = latencies.percentile(*percentile);
            let (us, rest) = (nanos / 1000, nanos % 1000);
            let _ = write!(self.text, "{comma}p{percentile}={us}.{rest:03}");
        }
        self.text.extend_from_slice(b"\r\n");
    }

    /// The reply. It is not always valid text, because of the error codes.
    pub fn into_text(self) -> Vec<u8> {
        self.text
    }

    fn line(&mut self, line: std::fmt::Arguments<'_>) {
        let _ = self.text.write_fmt(line);
        self.text.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Distribution;
    use bstr::ByteSlice;

    #[test]
    fn sections_and_lines_have_the_form_clients_parse() {
        let mut report = Report::default();
        report.section("Server");
        report.field("a", 1);
        report.integers(&[("b", -20), ("c", 0)]);
        report.section("Commandstats");
        let totals = CommandTotals {
            calls: 3,
            nanos: 10_500,
            rejected: 1,
            failed: 2,
            ..CommandTotals::default()
        };
        report.command("get", &totals);
        report.error(b"ERR", 4);
        report.error(b"A:B#\r\n\xff", 1);
        assert_eq!(
            report.into_text().as_bstr(),
            b"# Server\r\na:1\r\nb:-20\r\nc:0\r\n\r\n# Commandstats\r\n\
             cmdstat_get:calls=3,usec=10,usec_per_call=3.33,rejected_calls=1,failed_calls=2\r\n\
             errorstat_ERR:count=4\r\nerrorstat_A_B___\xff:count=1\r\n"
                .as_bstr()
        );
    }

    #[test]
    fn percentiles_are_told_in_microseconds() {
        let worker = Distribution::default();
        worker.record(1500);
        let mut latencies = Latencies::default();
        latencies.add(&worker, None);
        let mut report = Report::default();
        report.percentiles("get", &latencies, &[50.0, 99.9]);
        let text = "latency_percentiles_usec_get:p50=1.503,p99.9=1.503\r\n";
        assert_eq!(report.into_text(), text.as_bytes());
    }
}
