//! The conditions of a measurement: the machine, and how much of it other programs used.

use std::fs::read_to_string;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::process;

/// Returns a text such as "2 cores, Linux 6.18.5".
pub(crate) fn description() -> Result<String> {
    let cores = std::thread::available_parallelism()?;
    let release = read_to_string("/proc/sys/kernel/osrelease")?;
    let version = release.trim().split('-').next().unwrap_or_default();
    Ok(format!("{cores} cores, Linux {version}"))
}

/// Processor times at one moment, of all cores together.
pub(crate) struct Observation {
    total: Duration,
    /// Neither idle, nor used by this process or its ended children.
    other: Duration,
}

impl Observation {
    pub(crate) fn begin() -> Result<Observation> {
        let stat = read_to_string("/proc/stat")?;
        // user, nice, system, idle, iowait, irq, softirq and steal, in 10 ms (proc_stat(5)).
        let fields = stat.split_whitespace().skip(1).take(8);
        let times = fields.map(|it| Ok(Duration::from_millis(it.parse::<u64>()? * 10)));
        let times: Vec<Duration> = times.collect::<Result<_>>().context("/proc/stat")?;
        let total: Duration = times.iter().sum();
        let idle: Duration = times.iter().skip(3).take(2).sum();
        let own = process::cpu(std::process::id())? + process::cpu_of_ended_children()?;
        Ok(Observation {
            total,
            other: total.saturating_sub(idle + own),
        })
    }

    /// Returns the percentage of the machine that other programs have used since the beginning.
    /// A child that still runs counts as another program.
    pub(crate) fn other_work(&self) -> Result<f64> {
        let now = Observation::begin()?;
        let total = now.total.saturating_sub(self.total);
        let other = now.other.saturating_sub(self.other);
        Ok(100.0 * other.div_duration_f64(total.max(Duration::from_millis(10))))
    }
}
