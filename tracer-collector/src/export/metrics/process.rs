//! The usual `process_*` metrics, from the process's folder under /proc (proc_pid_stat(5)).

use std::{fs, path::Path, sync::LazyLock};

use prometheus::proto::{Counter, MetricType};
use rustix::param::clock_ticks_per_second;

use super::families::{Families, Samples as _};

/// Adds the metrics of this process.
pub fn add(out: &mut Families) {
    static START_TIME: LazyLock<Option<f64>> = LazyLock::new(|| start_time(Path::new(OWN)));
    const OWN: &str = "/proc/self";
    let figures = Figures::read(Path::new(OWN));
    if let Some(seconds) = figures.cpu_seconds {
        out.add(
            "process_cpu_seconds_total",
            "Total user and system CPU time spent in seconds.",
            MetricType::COUNTER,
            &[],
            |metric| {
                let mut counter = Counter::default();
                counter.set_value(seconds);
                metric.set_counter(counter);
            },
        );
    }
    for (name, help, value) in [
        (
            "process_open_fds",
            "Number of open file descriptors.",
            figures.open_fds,
        ),
        (
            "process_max_fds",
            "Maximum number of open file descriptors.",
            figures.max_fds,
        ),
        (
            "process_virtual_memory_bytes",
            "Virtual memory size in bytes.",
            figures.virtual_bytes,
        ),
        (
            "process_resident_memory_bytes",
            "Resident memory size in bytes.",
            figures.resident_bytes,
        ),
        (
            "process_start_time_seconds",
            "Start time of the process since unix epoch in seconds.",
            *START_TIME,
        ),
        (
            "process_threads",
            "Number of OS threads in the process.",
            figures.threads,
        ),
    ] {
        if let Some(value) = value {
            out.gauge(name, help, &[], value);
        }
    }
}

/// The figures that change while a process runs. Each is `None` if it cannot be read.
struct Figures {
    cpu_seconds: Option<f64>,
    open_fds: Option<f64>,
    max_fds: Option<f64>,
    virtual_bytes: Option<f64>,
    resident_bytes: Option<f64>,
    threads: Option<f64>,
}

impl Figures {
    fn read(process: &Path) -> Self {
        let stat = Stat::read(process);
        let ticks = stat.field(14).zip(stat.field(15));
        Self {
            cpu_seconds: ticks.map(|(user, system)| (user + system) / ticks_per_second()),
            open_fds: open_fds(process),
            max_fds: max_fds(process),
            virtual_bytes: stat.field(23),
            resident_bytes: resident_bytes(process),
            threads: stat.field(20),
        }
    }
}

/// Since Linux 6.2 the folder's size is the number of its entries, which saves listing them.
fn open_fds(process: &Path) -> Option<f64> {
    let folder = process.join("fd");
    match fs::metadata(&folder).ok()?.len() {
        0 => Some(fs::read_dir(folder).ok()?.count() as f64),
        open => Some(open as f64),
    }
}

/// Read from `status`, because the sum in `stat` lacks the amounts that each CPU has not added to it yet: 384 KiB or more
/// for each CPU (Linux 6.2 and later, `percpu_counter_batch` of lib/percpu_counter.c).
fn resident_bytes(process: &Path) -> Option<f64> {
    let status = fs::read_to_string(process.join("status")).ok()?;
    let resident = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: f64 = resident.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024.0)
}

fn ticks_per_second() -> f64 {
    clock_ticks_per_second() as f64
}

/// When the process started, in whole seconds of the Unix epoch. Read it once: the kernel gives the time
/// since boot, and the time of the boot moves whenever the clock is set.
fn start_time(process: &Path) -> Option<f64> {
    let since_boot = Stat::read(process).field(22)? / ticks_per_second();
    let kernel = fs::read_to_string("/proc/stat").ok()?;
    let boot = kernel
        .lines()
        .find_map(|line| line.strip_prefix("btime "))?;
    Some(boot.trim().parse::<f64>().ok()? + since_boot.floor())
}

/// The soft limit.
fn max_fds(process: &Path) -> Option<f64> {
    let limits = fs::read_to_string(process.join("limits")).ok()?;
    let limit = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max open files"))?;
    limit.split_whitespace().next()?.parse().ok()
}

/// The text of `/proc/PID/stat`; empty if it cannot be read.
struct Stat(String);

impl Stat {
    fn read(process: &Path) -> Self {
        Self(fs::read_to_string(process.join("stat")).unwrap_or_default())
    }

    /// A number by its position in proc_pid_stat(5), which counts from 1.
    fn field(&self, position: usize) -> Option<f64> {
        // The second field is the name of the program, in parentheses; it may contain anything.
        let (_, from_third) = self.0.rsplit_once(')')?;
        let mut fields = from_third.split_whitespace();
        fields.nth(position - 3)?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead as _, BufReader},
        process::{Command, Stdio},
        time::SystemTime,
    };

    use rustix::param::page_size;

    use super::*;

    /// A shell with known descriptors and a known limit. It uses the CPU, reports how much, and waits.
    const CHILD: &str = "
        ulimit -S -n 123
        exec 7</dev/null 8</dev/null
        i=0; while [ $i -lt 300000 ]; do i=$((i + 1)); done
        times
        read -r end";

    #[test]
    fn figures_agree_with_other_sources() {
        let started = SystemTime::now();
        let mut child = Command::new("sh")
            .args(["-c", CHILD])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        // The shell's own user and system time, such as `0m0.250000s 0m0.010000s`.
        let mut times = String::new();
        let mut output = BufReader::new(child.stdout.take().unwrap());
        output.read_line(&mut times).unwrap();
        let cpu: f64 = times
            .split_whitespace()
            .map(|time| {
                let (minutes, seconds) = time.trim_end_matches('s').split_once('m').unwrap();
                minutes.parse::<f64>().unwrap() * 60.0 + seconds.parse::<f64>().unwrap()
            })
            .sum();
        let process = Path::new("/proc").join(child.id().to_string());
        let sleeps = || Stat::read(&process).0.contains(") S ");
        while !sleeps() {
            std::thread::yield_now();
        }
        let figures = Figures::read(&process);
        let start_time = start_time(&process).unwrap();
        let status = fs::read_to_string(process.join("status")).unwrap();
        let rollup = fs::read_to_string(process.join("smaps_rollup")).unwrap();
        let open = fs::read_dir(process.join("fdinfo")).unwrap().count();
        drop(child.stdin.take());
        child.wait().unwrap();

        let status = |name| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            let number = line.unwrap().split_whitespace().next().unwrap();
            number.parse::<f64>().unwrap()
        };
        let kib = |name| Some(status(name) * 1024.0);
        assert!(cpu > 0.0, "{times}");
        let difference = figures.cpu_seconds.unwrap() - cpu;
        assert!(difference.abs() < 0.05, "{difference} s more than {times}");
        // Standard input, output and error, the two more, and whatever the shell inherits.
        assert!(open >= 5, "{open}");
        assert_eq!(figures.open_fds, Some(open as f64));
        assert_eq!(figures.max_fds, Some(123.0));
        assert_eq!(figures.virtual_bytes, kib("VmSize:"));
        // The sum over the page tables.
        let mapped = rollup.lines().find_map(|line| line.strip_prefix("Rss:"));
        let mapped = mapped.unwrap().split_whitespace().next().unwrap();
        let mapped = mapped.parse::<f64>().unwrap() * 1024.0;
        let difference = figures.resident_bytes.unwrap() - mapped;
        // Kernels before 6.17 show the incomplete sum in `status` too.
        let cpus = std::thread::available_parallelism().unwrap().get();
        let incomplete = (3 * cpus * (2 * cpus).max(32) * page_size()) as f64;
        assert!(difference.abs() <= incomplete, "{difference} bytes");
        assert_eq!(figures.threads, Some(status("Threads:")));
        let started = started.duration_since(SystemTime::UNIX_EPOCH).unwrap();
        let difference = start_time - started.as_secs_f64();
        assert!(difference.abs() < 3.0, "{difference} s after the start");
    }

    #[test]
    fn a_programs_name_does_not_shift_the_fields() {
        let stat = Stat("7 (a) S 1 (b)) R 4 5 6".to_owned());
        assert_eq!(stat.field(4), Some(4.0));
        assert_eq!(stat.field(3), None);
        assert_eq!(stat.field(9), None);
    }
}
