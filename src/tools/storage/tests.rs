//! Tests of where `format` differs from Kafka's. The compat suite `tools` compares the rest.

use std::fs;

use super::main;
use super::scram::parse_credential;
use crate::{Output, ToolResult};

struct Node(tempfile::TempDir);

impl Node {
    fn with_files(names: &[&str]) -> Self {
        let node = Self(tempfile::tempdir().unwrap());
        for name in names {
            let path = node.0.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "content").unwrap();
        }
        node
    }

    /// In `settings` a `~` stands for the node's folder.
    fn format(&self, settings: &str, options: &str) -> ToolResult {
        let home = self.0.path().display().to_string();
        fs::write(format!("{home}/settings"), settings.replace('~', &home)).unwrap();
        let command = format!("format -c {home}/settings {options}");
        main(&command.split(' ').map(str::to_owned).collect::<Vec<_>>(), &mut Output::stdout())
    }

    fn meta_properties(&self, directory: &str) -> Option<String> {
        fs::read_to_string(self.0.path().join(directory).join("meta.properties")).ok()
    }
}

#[test]
fn a_restart_with_a_new_random_id_keeps_the_cluster() {
    let node = Node::with_files(&[]);
    node.format("log.dirs=~/a", "-g -t first").unwrap();
    let before = node.meta_properties("a").unwrap();
    node.format("log.dirs=~/a", "-g -t second").unwrap();
    assert_eq!(node.meta_properties("a"), Some(before));
}

#[test]
fn a_new_directory_is_not_given_to_another_cluster() {
    let node = Node::with_files(&[]);
    node.format("log.dirs=~/a", "-t first").unwrap();
    let error = node.format("log.dirs=~/a,~/b", "-g -t second").unwrap_err();
    assert!(error.to_string().ends_with("Expected second, but read first"), "{error}");
    assert_eq!(node.meta_properties("b"), None);
}

#[test]
fn a_metadata_directory_created_by_ottla_counts_as_formatted() {
    let node = Node::with_files(&["m/__ottla_metadata/quorum.log"]);
    let settings = "log.dirs=~/a\nmetadata.log.dir=~/m";
    let error = node.format(settings, "-t id").unwrap_err();
    assert!(error.to_string().contains("/m is already formatted"), "{error}");
    node.format(settings, "-g -t id").unwrap();
    assert_eq!(node.meta_properties("m"), None);
}

#[test]
fn logs_whose_owner_is_unknown_are_not_adopted() {
    let node = Node::with_files(&["a/orders-0/00000000000000000000.log", "b/meta.properties"]);
    assert!(node.format("log.dirs=~/a", "-g -t id").unwrap_err().to_string().contains("orders-0"));
    assert_eq!(node.meta_properties("a"), None);
    assert!(node.format("log.dirs=~/b", "-g -t id").is_err());
    assert_eq!(node.meta_properties("b").unwrap(), "content");
}

#[test]
fn an_interrupted_run_can_be_repeated() {
    let checkpoint = "a/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";
    let node = Node::with_files(&[checkpoint, "a/meta.properties.tmp", "a/lost+found/#12"]);
    node.format("\u{feff}log.dirs=~/a\r\n", "-t id").unwrap();
    assert!(node.meta_properties("a").unwrap().contains("cluster.id=id\n"));
}

#[test]
fn nothing_is_written_for_an_empty_id_or_an_invalid_credential() {
    let node = Node::with_files(&[]);
    assert!(node.format("log.dirs=~/a", "-t ").is_err());
    #[rustfmt::skip] // columns
    let table = [
        ("hunter2",                                               "Failed to find equals sign"),
        ("SCRAM-SHA-1=[name=a,password=hunter2]",                 "mechanism SCRAM-SHA-1 is not supported"),
        ("SCRAM-SHA-256=name=a,password=hunter2",                 "to start with ["),
        ("SCRAM-SHA-256=[password=hunter2]",                      "You must supply 'name'"),
        ("SCRAM-SHA-256=[name=a]",                                "one of 'password' or 'saltedpassword'"),
        ("SCRAM-SHA-256=[name=a,password=x,hunter2]",             "No equals sign found"),
        ("SCRAM-SHA-256=[name=a,saltedpassword=hunter2]",         "'salt' with 'saltedpassword'"),
        ("SCRAM-SHA-256=[name=a,password=hunter2,color=red]",     "Unknown SCRAM configurations: color"),
        ("SCRAM-SHA-256=[name=a,password=x,hunter2==]",           "Unknown SCRAM configurations: [hidden]"),
        ("SCRAM-SHA-256=[name=a,iterations=1;password=hunter2]",  "iterations count: 1;..."),
        ("a:hunter2=",                                            "mechanism a:... is not supported"),
        ("SCRAM-SHA-256=[name=a,password=my hunter2]",            "unexpected argument '[hidden]'"),
        ("SCRAM-SHA-256=[name=a,password=hunter2,iterations=1]",  "must be >= 4096"),
        ("SCRAM-SHA-256=[name=a,password=hunter2] -r 3.4",        "only supported in metadata.version 3.5-IV2"),
    ];
    for (argument, expected) in table {
        let error = node.format("log.dirs=~/a", &format!("-t id -S {argument}")).unwrap_err();
        let error = error.to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{argument}: {error}");
    }
    assert_eq!(node.meta_properties("a"), None);
}

#[test]
fn a_password_and_its_salted_form_give_the_same_credential() {
    // The example of RFC 7677.
    let salt = "salt=\"W22ZaJ0SNY7soEsUEjb6gQ==\"";
    let salted = "xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0=";
    assert_eq!(
        parse_credential(&format!("SCRAM-SHA-256=[name=user,{salt},password=pencil]")).unwrap(),
        parse_credential(&format!("SCRAM-SHA-256=[name=user,{salt},saltedpassword={salted}]"))
            .unwrap()
    );
}

#[cfg(unix)]
#[test]
fn only_the_owner_can_read_a_checkpoint_with_credentials() {
    use std::os::unix::fs::PermissionsExt;
    let node = Node::with_files(&[]);
    let user = "SCRAM-SHA-512=[name=ann,salt=c2FsdA,saltedpassword=a2V5]";
    node.format("log.dirs=~/a", &format!("-t id -S {user}")).unwrap();
    let checkpoint = "a/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";
    let path = node.0.path().join(checkpoint);
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0);
    let record = parse_credential(user).unwrap().encode().unwrap();
    assert!(fs::read(path).unwrap().windows(record.len()).any(|bytes| bytes == record));
}
