//! The kernel settings (sysctls) that the judge's causes need.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
};

use tracer_model::setting::{self, Setting};

use super::netlink::bytes;

/// The type of the message about a changed setting. It and the attributes are in include/uapi/linux/{rtnetlink,netconf}.h.
pub const RTM_NEWNETCONF: u16 = 80;
const IFINDEX: u16 = 1;
const FORWARDING: u16 = 2;
const RP_FILTER: u16 = 3;
const PROXY_NEIGH: u16 = 5;
const ALL: i32 = -1;

/// The value of one of the names in [`setting`]. `None` if this kernel or network namespace lacks it.
pub fn read(name: &str, device: Option<&str>) -> Option<Setting> {
    let value = fs::read_to_string(path(name, device)).ok()?;
    Some(Setting::new(name, device, value.trim().parse().ok()?))
}

fn path(name: &str, device: Option<&str>) -> String {
    let path = (name.replace('.', "/")).replace(setting::DEVICE, device.unwrap_or_default());
    format!("/proc/sys/{path}")
}

/// A number in `/proc/sys` that is read again and again. Its file stays open, because opening takes longer than reading.
#[derive(Debug)]
pub struct Polled {
    path: String,
    file: Option<File>,
}

impl Polled {
    /// For one of the names in [`setting`] that has no device.
    pub fn named(name: &str) -> Self {
        Self::at(path(name, None))
    }

    /// For this file, which need not exist yet.
    pub fn at(path: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            file: None,
        }
    }

    /// The file's path.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The present value.
    pub fn read(&mut self) -> io::Result<u64> {
        // Reading the open file fails once its kernel module has been unloaded, even if the module is loaded again.
        if let Some(Ok(value)) = self.file.as_ref().map(number) {
            return Ok(value);
        }
        self.file = None;
        number(self.file.insert(File::open(&self.path)?))
    }
}

fn number(file: &File) -> io::Result<u64> {
    let mut bytes = [0; 32];
    let length = file.read_at(&mut bytes, 0)?;
    let text = String::from_utf8_lossy(&bytes[..length]);
    text.trim().parse().map_err(io::Error::other)
}

/// The setting's name, the device's index and the new value in an [`RTM_NEWNETCONF`] message.
pub fn changed(body: &[u8]) -> Option<(&'static str, Option<u32>, u64)> {
    let (header, attributes) = body.split_at_checked(4)?;
    let number = |kind| bytes(attributes, kind).map(i32::from_ne_bytes);
    // A new device reports all its settings at once.
    if number(PROXY_NEIGH).is_some() {
        return None;
    }
    let index = number(IFINDEX)?;
    let (name, value) = match (i32::from(header[0]), index, number(FORWARDING)) {
        (libc::AF_INET6, ALL, Some(value)) => (setting::IPV6_FORWARDING, value),
        (libc::AF_INET, ALL, Some(value)) => (setting::IP_FORWARD, value),
        (libc::AF_INET, 1.., Some(value)) => (setting::DEVICE_FORWARDING, value),
        (libc::AF_INET, ALL, None) => (setting::RP_FILTER, number(RP_FILTER)?),
        (libc::AF_INET, 1.., None) => (setting::DEVICE_RP_FILTER, number(RP_FILTER)?),
        _ => return None,
    };
    Some((name, index.try_into().ok(), value.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_polled_file_may_appear_change_and_be_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("limit");
        let mut polled = Polled::at(path.to_str().unwrap());
        assert_eq!(polled.read().unwrap_err().kind(), io::ErrorKind::NotFound);
        for value in [1024, 7] {
            fs::write(&path, format!("{value}\n")).unwrap();
            assert_eq!(polled.read().unwrap(), value);
        }
        fs::write(&path, "").unwrap();
        fs::remove_file(&path).unwrap();
        fs::write(&path, "8\n").unwrap();
        assert_eq!(polled.read().unwrap(), 8);
    }
}
