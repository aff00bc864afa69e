//! A disk of its own for a broker: an ext4 image, loop-mounted where the broker keeps its data. It can lose
//! power and can be full. Needs root.

use crate::restart::capture_stdout;
use std::path::{Path, PathBuf};
use std::process::Command;

pub struct LoopDisk {
    image: PathBuf,
    /// Where it is mounted.
    pub mount_point: PathBuf,
    mounted: bool,
}

impl LoopDisk {
    /// Makes an image of `mib` MiB and mounts it at `at`.
    ///
    /// # Errors
    /// Without root, or without loop devices.
    pub fn create(at: PathBuf, mib: u64, options: &str) -> Result<LoopDisk, String> {
        let who = capture_stdout(command("id", &["-u"]))?;
        if who.trim() != "0" {
            return Err("loop-mounted disks need root".into());
        }
        std::fs::create_dir_all(&at).map_err(|e| format!("{at:?}: {e}"))?;
        let image = at.with_extension("img");
        let made = std::fs::File::create(&image).and_then(|file| file.set_len(mib << 20));
        made.map_err(|e| format!("{image:?}: {e}"))?;
        capture_stdout(command("mkfs.ext4", &["-q", "-F", "-m", "0", &path_string(&image)]))?;
        let mut disk = LoopDisk { image, mount_point: at, mounted: false };
        disk.mount(options)?;
        Ok(disk)
    }

    pub fn mount(&mut self, options: &str) -> Result<(), String> {
        let options = format!("loop,{options}");
        capture_stdout(command(
            "mount",
            &["-o", &options, &path_string(&self.image), &path_string(&self.mount_point)],
        ))?;
        self.mounted = true;
        Ok(())
    }

    /// From now on nothing reaches the disk.
    pub fn lose_power(&self, script: &Path) -> Result<(), String> {
        capture_stdout(command("python3", &[&path_string(script), &path_string(&self.mount_point)]))
            .map(|_| ())
    }

    /// Nobody may use it any more.
    pub fn unmount(&mut self) -> Result<(), String> {
        capture_stdout(command("umount", &[&path_string(&self.mount_point)]))?;
        self.mounted = false;
        Ok(())
    }

    /// Writes files until `left` bytes are free, or fewer where `left` is 0; returns their path.
    pub fn fill(&self, left: u64) -> Result<PathBuf, String> {
        let ballast = self.mount_point.join("lost+found/ballast");
        let free = self.free_bytes()?;
        if free > left {
            let bytes = (free - left).to_string();
            // It says so when the last blocks were taken by others.
            let _ = capture_stdout(command("fallocate", &["-l", &bytes, &path_string(&ballast)]));
        }
        if left == 0 {
            // What fallocate refused as a whole, to the last block.
            let of = format!("of={}", path_string(&self.mount_point.join("lost+found/ballast-2")));
            let _ =
                capture_stdout(command("dd", &["if=/dev/zero", &of, "bs=4096", "oflag=direct"]));
        }
        Ok(ballast)
    }

    /// Takes away what `fill` wrote.
    pub fn remove_ballast(&self) -> Result<(), String> {
        for name in ["ballast", "ballast-2"] {
            let path = self.mount_point.join("lost+found").join(name);
            if path.exists() {
                std::fs::remove_file(&path).map_err(|e| format!("{path:?}: {e}"))?;
            }
        }
        Ok(())
    }

    fn free_bytes(&self) -> Result<u64, String> {
        let said = capture_stdout(command(
            "df",
            &["--output=avail", "-B1", &path_string(&self.mount_point)],
        ))?;
        let free = said.lines().nth(1).and_then(|line| line.trim().parse().ok());
        free.ok_or_else(|| format!("df says {said}"))
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        if self.mounted {
            let _ = capture_stdout(command("umount", &["-l", &path_string(&self.mount_point)]));
        }
        let _ = std::fs::remove_file(&self.image);
    }
}

pub fn command(name: &str, words: &[&str]) -> Command {
    let mut command = Command::new(name);
    command.args(words);
    command
}

fn path_string(path: &Path) -> String {
    path.display().to_string()
}
