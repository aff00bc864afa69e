//! Tests of Windows' rules on a simulated disk, and of the handles that yield to them.

use super::*;
use crate::env::{FileOp, SimFiles};

fn windows_disk() -> (SimFiles, Files) {
    let files = Files::with_contents(&[("/log/a", "a"), ("/log/b", "b"), ("/log2/c", "c")]);
    let Files::Sim(sim) = files.clone() else { unreachable!("it is simulated") };
    sim.enforce_windows_rules();
    (sim, files)
}

fn path(text: &str) -> &Path {
    Path::new(text)
}

fn first_byte(file: &File) -> io::Result<char> {
    let mut byte = [0];
    file.read_exact_at(&mut byte, 0).map(|()| byte[0].into())
}

type Change = fn(&Files) -> io::Result<()>;

/// What Windows refuses while `/log/a` is open, and whether that file outlives the change.
const CHANGES: [(&str, Change, bool); 5] = [
    ("rename its directory", |it| it.rename(path("/log"), path("/moved")), true),
    ("replace it", |it| it.rename(path("/log/b"), path("/log/a")), false),
    ("remove its tree", |it| it.remove_dir_all(path("/log")), false),
    (
        "use its name again",
        |it| it.remove_file(path("/log/a")).and_then(|()| it.write(path("/log/a"), b"new")),
        false,
    ),
    (
        "rename its directory after its removal",
        |it| it.remove_file(path("/log/a")).and_then(|()| it.rename(path("/log"), path("/moved"))),
        false,
    ),
];

#[test]
fn the_handle_of_another_program_is_in_the_way() {
    for (name, change, _) in CHANGES {
        let (_, files) = windows_disk();
        let _foreign = files.open_untracked(path("/log/a"), OpenMode::Read).unwrap();
        assert_eq!(change(&files).unwrap_err().kind(), ErrorKind::PermissionDenied, "{name}");
    }
}

#[test]
fn a_tracked_handle_follows_its_file_or_is_revoked() {
    for (name, change, is_kept) in CHANGES {
        let (_, files) = windows_disk();
        let file = files.open(path("/log/a"), OpenMode::ReadWrite).unwrap();
        let neighbour = files.open(path("/log2/c"), OpenMode::Read).unwrap();
        change(&files).expect(name);
        let read = first_byte(&file).map_err(|error| (error.kind(), error.raw_os_error()));
        assert_eq!(
            read,
            if is_kept { Ok('a') } else { Err((ErrorKind::NotFound, None)) },
            "{name}"
        );
        file.sync_data().expect(name);
        assert_eq!(first_byte(&neighbour).unwrap(), 'c', "{name}");
    }
}

#[test]
fn a_new_file_is_written_through_one_handle_across_renames() {
    let (_, files) = windows_disk();
    let file = files.open(path("/log/new"), OpenMode::CreateNew).unwrap();
    files.rename(path("/log/new"), path("/log/a")).unwrap();
    files.rename(path("/log"), path("/moved")).unwrap();
    file.write_all_at(&[b"late"], 0).unwrap();
    assert_eq!(files.read(path("/moved/a")).unwrap(), b"late");
}

#[test]
fn a_change_that_fails_leaves_the_handles_open() {
    for (name, change, _) in CHANGES {
        let (sim, files) = windows_disk();
        let file = files.open(path("/log/a"), OpenMode::Read).unwrap();
        sim.inject_fault(FileOp::DirChange, 0, 5);
        change(&files).expect_err(name);
        assert_eq!(first_byte(&file).unwrap(), 'a', "{name}");
    }
}

#[test]
fn only_a_tracked_handle_syncs_without_the_right_to_write() {
    let (sim, files) = windows_disk();
    let foreign = files.open_untracked(path("/log/a"), OpenMode::Read).unwrap();
    assert_eq!(foreign.sync_data().unwrap_err().kind(), ErrorKind::PermissionDenied);
    files.open(path("/log/a"), OpenMode::Read).unwrap().sync_data().unwrap();
    assert_eq!(sim.counts().syncs, 1);
}

#[test]
fn the_handles_of_a_killed_process_are_not_opened_again() {
    let (sim, files) = windows_disk();
    let file = files.open(path("/log/a"), OpenMode::Read).unwrap();
    sim.kill();
    files.rename(path("/log"), path("/moved")).unwrap();
    assert!(first_byte(&file).is_err());
}
