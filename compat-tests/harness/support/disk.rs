//! A loop-mounted ext4 image for a broker's data, which can be filled up or lose power. Requires
//! root.

use crate::support::commands::capture_stdout;
use std::path::{Path, PathBuf};
use std::process::Command;

pub const POWER_OFF_SCRIPT: &str = "support/disk/power_off.py";

pub struct LoopDisk {
    image: PathBuf,
    pub mount_point: PathBuf,
    mounted: bool,
}

impl LoopDisk {
    /// Creates an image of `size_mib` and mounts it.
    ///
    /// # Errors
    /// The process is not root, or loop devices are unavailable.
    pub fn create(mount_point: PathBuf, size_mib: u64, options: &str) -> Result<LoopDisk, String> {
        let user_id = capture_stdout(command("id", &["-u"]))?;
        if user_id.trim() != "0" {
            return Err("loop-mounted disks need root".into());
        }
        std::fs::create_dir_all(&mount_point).map_err(|e| format!("{mount_point:?}: {e}"))?;
        let image = mount_point.with_extension("img");
        let result = std::fs::File::create(&image).and_then(|file| file.set_len(size_mib << 20));
        result.map_err(|e| format!("{image:?}: {e}"))?;
        capture_stdout(command("mkfs.ext4", &["-q", "-F", "-m", "0", &path_string(&image)]))?;
        let mut disk = LoopDisk { image, mount_point, mounted: false };
        disk.mount(options)?;
        Ok(disk)
    }

    /// Takes a new loop device each time. A mount namespace that another suite has made meanwhile
    /// keeps the old one alive, and `mount -o loop` would bring back its shut-down file system.
    pub fn mount(&mut self, options: &str) -> Result<(), String> {
        let image = path_string(&self.image);
        if !capture_stdout(command("losetup", &["--associated", &image]))?.trim().is_empty() {
            // The old file system writes its buffers when that namespace ends, which must not reach the new one.
            let copy = format!("{image}.copy");
            capture_stdout(command("cp", &["--sparse=always", &image, &copy]))?;
            std::fs::rename(&copy, &image).map_err(|e| format!("{copy}: {e}"))?;
        }
        let device = capture_stdout(command("losetup", &["--find", "--show", &image]))?;
        let (device, mount_point) = (device.trim(), path_string(&self.mount_point));
        let mounted = capture_stdout(command("mount", &["-o", options, device, &mount_point]));
        // A device in use is released when it is unmounted.
        let detached = capture_stdout(command("losetup", &["--detach", device]));
        mounted.and(detached)?;
        self.mounted = true;
        Ok(())
    }

    /// Shuts the file system down, so that no further write reaches the image.
    pub fn lose_power(&self, script: &Path) -> Result<(), String> {
        capture_stdout(command("python3", &[&path_string(script), &path_string(&self.mount_point)]))
            .map(|_| ())
    }

    /// Unmounts the disk, which must no longer be in use.
    pub fn unmount(&mut self) -> Result<(), String> {
        capture_stdout(command("umount", &[&path_string(&self.mount_point)]))?;
        self.mounted = false;
        Ok(())
    }

    /// Writes ballast files until only `target_free_bytes` are free. Returns the first file's path.
    pub fn fill(&self, target_free_bytes: u64) -> Result<PathBuf, String> {
        let ballast = self.mount_point.join("lost+found/ballast");
        let free = self.free_bytes()?;
        if free > target_free_bytes {
            let bytes = (free - target_free_bytes).to_string();
            // This fails harmlessly if another writer took the last blocks.
            let _ = capture_stdout(command("fallocate", &["-l", &bytes, &path_string(&ballast)]));
        }
        if target_free_bytes == 0 {
            // Use up the remaining blocks one at a time.
            let output_arg =
                format!("of={}", path_string(&self.mount_point.join("lost+found/ballast-2")));
            let _ = capture_stdout(command(
                "dd",
                &["if=/dev/zero", &output_arg, "bs=4096", "oflag=direct"],
            ));
        }
        Ok(ballast)
    }

    /// Deletes the files that [`Self::fill`] wrote.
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
        let printed = capture_stdout(command(
            "df",
            &["--output=avail", "-B1", &path_string(&self.mount_point)],
        ))?;
        let free = printed.lines().nth(1).and_then(|line| line.trim().parse().ok());
        free.ok_or_else(|| format!("unexpected df output: {printed}"))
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

pub fn command(name: &str, args: &[&str]) -> Command {
    let mut command = Command::new(name);
    command.args(args);
    command
}

fn path_string(path: &Path) -> String {
    path.display().to_string()
}
