//! The table as bytes: a gzip file with lines of JSON. The first has the format and the key, and each other one a workload.

use std::io::{BufReader, BufWriter, Read as _, Write as _};

use anyhow::{Context as _, Result, ensure};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize};
use serde_json::Deserializer;

use super::{MOST_BYTES, Row, Table};

/// Raised when a field changes its meaning.
const FORMAT: u32 = 1;
/// Most bytes that are unpacked, so that a foreign file does not fill the memory.
const UNPACKED: u64 = 8 * MOST_BYTES as u64;

#[derive(Serialize, Deserialize)]
struct Head {
    /// The format. No other program has a field of this name.
    tracer_past: u32,
    node: String,
    key: [u8; 16],
}

impl Table {
    /// For the next agent of this node.
    pub fn to_bytes(&self, node: &str) -> Result<Vec<u8>> {
        let mut out = BufWriter::new(GzEncoder::new(Vec::new(), Compression::fast()));
        let head = Head {
            tracer_past: FORMAT,
            node: node.to_owned(),
            key: self.key,
        };
        serde_json::to_writer(&mut out, &head)?;
        for workload in &self.workloads {
            writeln!(out)?;
            serde_json::to_writer(&mut out, &workload)?;
        }
        writeln!(out)?;
        Ok(out.into_inner()?.finish()?)
    }

    /// What an earlier agent of this node has written.
    pub fn of_bytes(bytes: &[u8], node: &str) -> Result<Self> {
        let text = BufReader::new(GzDecoder::new(bytes).take(UNPACKED));
        let mut lines = Deserializer::from_reader(text);
        let head = Head::deserialize(&mut lines).context("it is no past of tracer's calls")?;
        ensure!(
            head.tracer_past == FORMAT,
            "it has format {}, and this version reads {FORMAT}",
            head.tracer_past
        );
        ensure!(head.node == node, "it is of the node {:?}", head.node);
        let workloads = lines.into_iter::<(Box<str>, Vec<Row>)>();
        let workloads = workloads.collect::<Result<_, _>>();
        let table = Self {
            key: head.key,
            workloads: workloads.context("it is damaged")?,
            ..Self::default()
        };
        let mut rows = table.workloads.values().flatten();
        ensure!(rows.all(Row::is_in_order), "its times are out of order");
        Ok(table)
    }
}
