//! How command lines are interpreted, and how mistakes in them are reported.

use super::*;

fn context_with(variables: &[(&str, &str)]) -> ProcessContext {
    ProcessContext {
        variables: variables.iter().map(|(n, v)| (n.into(), v.into())).collect(),
        files: Files::Real,
        ephemeral_dir: "/tmp/ottla-1".to_owned(),
    }
}

fn parse_line(line: &str, context: &ProcessContext) -> Result<Command, Failure> {
    let words = std::iter::once("ottla").chain(line.split_whitespace());
    parse(words.map(OsString::from), context)
}

fn parse_options(line: &str) -> NodeOptions {
    match parse_line(line, &context_with(&[])) {
        Ok(Command::Run(Launch { options, .. })) => *options,
        Ok(other) => panic!("{other:?}"),
        Err(failure) => panic!("{failure}"),
    }
}

fn failure_text(line: &str) -> String {
    match parse_line(line, &context_with(&[])) {
        Ok(command) => panic!("{line}: {command:?}"),
        Err(failure) => format!("{failure}\n(exit code {})", failure.exit_code),
    }
}

#[test]
fn without_arguments_it_is_a_broker_on_localhost_9092() {
    let NodeOptions { config, notices, topics, is_ephemeral, .. } = parse_options("");
    assert_eq!(config.listeners.client[0].to_string(), "PLAINTEXT://localhost:9092");
    assert_eq!(config.listeners.advertised, config.listeners.client);
    assert_eq!(config.listeners.controller, []);
    assert_eq!(config.log.directories(), ["data"]);
    assert_eq!((config.node.node_id, config.ottla.http_port), (1, 9664));
    assert_eq!(config.group.offsets_topic_replication_factor, 1);
    assert_eq!(config.group.initial_rebalance_delay_ms, 3000);
    assert_eq!((notices, topics.len(), is_ephemeral), (ConfigWarnings::default(), 0, false));
}

#[test]
fn arguments_override_all_other_sources() {
    let options = parse_options(
        "--port 0 --http-port 8080 --data-dir /d --topic a --topic b:3:2 \
                   --set num.partitions=7 --set num.partitions=8",
    );
    assert_eq!(options.config.listeners.client[0].port, 0);
    assert_eq!(options.config.ottla.http_port, 8080);
    assert_eq!(options.config.log.directories(), ["/d"]);
    assert_eq!(options.config.topics.num_partitions, 8);
    let spec = |name: &str, partitions, replicas| TopicSpec {
        name: name.to_owned(),
        partitions,
        replicas,
        configs: Default::default(),
    };
    assert_eq!(options.topics, [spec("a", None, None), spec("b", Some(3), Some(2))]);
}

#[test]
fn an_ephemeral_node_keeps_its_data_in_a_new_directory() {
    let options = parse_options("--ephemeral");
    assert!(options.is_ephemeral);
    assert_eq!(options.config.log.directories(), ["/tmp/ottla-1"]);
}

#[test]
fn another_port_also_frees_the_http_port() {
    assert_eq!(parse_options("--port 9093").config.ottla.http_port, 0);
    assert_eq!(parse_options("--port 9093 --http-port -1").config.ottla.http_port, -1);
    assert_eq!(parse_options("--port 9093 --set ottla.http.port=1").config.ottla.http_port, 1);
}

#[test]
fn healthcheck_has_a_default_address() {
    for (line, address) in
        [("healthcheck", "localhost:9092"), ("healthcheck --bootstrap h:1", "h:1")]
    {
        match parse_line(line, &context_with(&[])) {
            Ok(Command::Healthcheck { bootstrap }) => assert_eq!(bootstrap, address),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn help_and_version_are_shown() {
    let output_of = |line| match parse_line(line, &context_with(&[])) {
        Ok(Command::Show(text)) => text,
        other => panic!("{other:?}"),
    };
    let version = format!("ottla {} ({})\n", env!("CARGO_PKG_VERSION"), env!("BUILD_NAME"));
    assert_eq!(output_of("--version"), version);
    insta::assert_snapshot!("help", output_of("--help"));
}

#[test]
fn invalid_arguments_are_reported_with_a_hint() {
    let lines = [
        "--prot 1",
        "--nothing",
        "serve",
        "completions",
        "completions csh",
        "--port",
        "--port x",
        "--port 70000",
        "--port 1 --port 2",
        "--set num.partitions",
        "--topic a:0",
        "--topic a:1:1:1",
        "--ephemeral --data-dir d",
        "--config /no/such/file",
    ];
    let output: Vec<_> =
        lines.iter().map(|line| format!("$ ottla {line}\n{}", failure_text(line))).collect();
    insta::assert_snapshot!("wrong_arguments", output.join("\n\n"));
}

#[test]
fn invalid_settings_are_reported_with_their_origin_and_a_hint() {
    let lines = [
        "--set num.partition=3",
        "--set zookeeper.connect=x",
        "--set num.partitions=0",
        "--set num.partitions=abc",
        "--set log.cleanup.policy=zip",
        "--set listeners=PLAINTEXT://0.0.0.0:9092",
        "--set listeners=PLAINTEXT:9092",
        "--set listeners=A://:1,B://:2",
        "--set listeners=SASL_SSL://:9093 --set inter.broker.listener.name=SASL_SSL",
        "--set advertised.listeners=PLAINTEXT://0.0.0.0:9092",
        "--set listeners=A://h:1 --set listener.security.protocol.map=A:PLAINTEXT",
        "--set process.roles=broker",
        "--set controller.quorum.voters=1@a:1,2@a:1",
        "--set node.id=2 --set broker.id=3",
        "--set log.dirs=a,",
        "--set authorizer.class.name=com.example.Own",
        "--set queued.max.request.bytes=5",
        "--set offsets.topic.compression.codec=9",
        "--set ottla.http.port=99999",
        "--port 1 --set listeners=PLAINTEXT://:1,SSL://:2",
        "--brokers 0",
        "--brokers 3 --set node.id=2",
        "--brokers 3 --set listeners=PLAINTEXT://:1,CONTROLLER://:2",
        "--brokers 3 --port 65534",
        "--sasl ann:secret,bob",
        "--sasl ann:secret bob:secret",
        "--tls on",
        "--tls auto --set ssl.keystore.location=/own.p12",
    ];
    let output: Vec<_> =
        lines.iter().map(|line| format!("$ ottla {line}\n{}", failure_text(line))).collect();
    insta::assert_snapshot!("wrong_settings", output.join("\n\n"));
}

#[test]
fn a_wrong_line_of_the_file_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("server.properties");
    Files::Real.write(&path, b"# mine\nnum.partitions=3\nlog.retention.ms=soon\n").unwrap();
    let output = failure_text(&format!("--config {}", path.display()));
    let output = output.replace(&dir.path().display().to_string(), "DIR");
    insta::assert_snapshot!("wrong_file", output);
}

#[test]
fn passwords_are_written_to_a_file_but_never_printed() {
    let line =
        "--sasl ann:hunter2 --set ssl.key.password=hunter2 --override ssl.key.pasword=hunter2";
    let command = |option| parse_line(&format!("{line} {option}"), &context_with(&[])).unwrap();
    let Command::Show(printed) = command("--print-config") else { panic!("it prints") };
    assert!(printed.contains("\n# ssl.key.password=[hidden]\n"), "{printed}");
    for shown in
        [printed, format!("{:?}", command("")), format!("{:?}", command("--write-config f"))]
    {
        assert!(!shown.contains("hunter2"), "{shown}");
    }
    let Command::WriteConfig { text, .. } = command("--write-config f") else {
        panic!("it writes")
    };
    assert!(text.expose().contains("\nssl.key.password=hunter2\n"));
}

#[test]
fn no_slip_makes_a_message_repeat_a_password() {
    let output = |words: &[&str], file: &str, variable: &str| {
        let files = Files::with_contents(&[("/s", file)]);
        let context =
            ProcessContext { files, ..context_with(&[("KAFKA_NUM_PARTITIONS", variable)]) };
        let words = ["ottla", "--config", "/s", "--print-config"].iter().chain(words);
        match parse(words.map(OsString::from), &context) {
            Ok(command) => format!("{command:?}"),
            Err(failure) => failure.to_string(),
        }
    };
    for line in [
        "--set|ssl.key.password:hunter2",
        "--set|ssl.key.password hunter2",
        "--set|ssl.key.password:hunter2==",
        "--override|ssl.key.password hunter2=",
        "--set|=hunter2",
        "--set|ssl.key.password=|hunter2",
        "--set|num.partitions=3 ssl.key.password=hunter2",
        "--set|ssl.keystore.location=/a.p12,ssl.keystore.password=hunter2",
        "--set|ssl.keystore.location=-----BEGIN PRIVATE KEY-----\nhunter2",
        "--set|listeners=SASL_SSL://ann:hunter2@host:x",
        "--set|sasl.oauthbearer.jwks.endpoint.url=https://ann:hunter2@idp/keys",
        "--set|sasl.enabled.mechanisms=PlainLoginModule required user_a=\"hunter2\";",
        "--ssl.key.password=hunter2",
        "--sasl:ann:hunter2",
        "--sasl|ann:my|hunter2",
        "--sasl|hunter2",
    ] {
        let text = output(&line.split('|').collect::<Vec<_>>(), "", "");
        assert!(!text.contains("hunter"), "{line}: {text}");
    }
    for [file, variable] in [
        ["ssl.key.password=\nhunter", ""],
        ["ssl.key.password=\n  hunter.2", ""],
        ["num.partitions=3\\\nssl.key.password=hunter2", ""],
        ["broker.rack=a \\\nssl.key.password=hunter2", ""],
        ["", "3\nKAFKA_SSL_KEY_PASSWORD=hunter2"],
    ] {
        let text = output(&[], file, variable);
        assert!(!text.contains("hunter"), "{file}{variable}: {text}");
    }
}

#[test]
fn the_images_health_check_learns_the_protocol_of_a_secured_listener() {
    let files = Files::with_contents(&[("/tmp/other", "")]);
    let addresses = ["0.0.0.0:9092".parse().unwrap(), "[::1]:9093".parse().unwrap()];
    image::publish_addresses(&files, &addresses, config::SecurityProtocol::SaslSsl);
    let context = ProcessContext { files, ..context_with(&[("OTTLA_IMAGE", "1")]) };
    let Ok(Command::Healthcheck { bootstrap }) = parse_line("healthcheck", &context) else {
        panic!("it checks")
    };
    assert_eq!(bootstrap, "SASL_SSL://127.0.0.1:9092,SASL_SSL://[::1]:9093");
}

#[test]
fn an_endless_configuration_file_is_rejected() {
    let provider = "--set config.providers=p --set config.providers.p.class=org.apache.kafka.common.config.provider";
    for line in [
        "--config /dev/zero".to_owned(),
        format!("{provider}.FileConfigProvider --set broker.rack=${{p:/dev/zero:rack}}"),
        format!("{provider}.DirectoryConfigProvider --set broker.rack=${{p:/dev:zero}}"),
    ] {
        assert!(failure_text(&line).contains("it is larger than"), "{line}");
    }
}

#[cfg(unix)]
#[test]
fn a_variable_of_ours_that_is_not_utf8_is_named() {
    use std::os::unix::ffi::OsStringExt;
    let latin1 = |name: &str| (name.into(), OsString::from_vec(b"/m\xfcll".to_vec()));
    let variables = ["KAFKA_LOG_DIRS", "HOME"].map(latin1).to_vec();
    let command = parse_line("", &ProcessContext { variables, ..context_with(&[]) });
    let Ok(Command::Run(Launch { options, .. })) = command else { panic!("it starts") };
    assert_eq!(options.notices.non_utf8_variables, ["KAFKA_LOG_DIRS"]);
}

#[cfg(unix)]
#[test]
fn a_variable_of_access_that_is_not_utf8_is_not_dropped() {
    use std::os::unix::ffi::OsStringExt;
    for [name, value, named] in [
        ["KAFKA_AUTHORIZER_CLASS_NAME", "", "KAFKA_AUTHORIZER_CLASS_NAME"],
        ["OTTLA_SASL", "admin:", "OTTLA_SASL"],
        ["KAFKA_OPTS", "-Djava.security.manager -Dname=", "java.security.manager"],
    ] {
        let variables =
            vec![(name.into(), OsString::from_vec([value.as_bytes(), b"\xfc"].concat()))];
        let failure =
            parse_line("", &ProcessContext { variables, ..context_with(&[]) }).unwrap_err();
        assert!(failure.to_string().contains(&format!("`{named}` cannot be")), "{failure}");
    }
}

#[test]
fn the_image_reads_wurstmeisters_topics_and_bitnamis_folder_of_settings() {
    let variables = [
        ("OTTLA_IMAGE", "1"),
        ("KAFKA_CREATE_TOPICS", "a:2:1 b:3:1"),
        ("KAFKA_CREATE_TOPICS_SEPARATOR", " "),
        ("OTTLA_TOPICS", "b:5"),
        ("KAFKA_MOUNTED_CONF_DIR", "/own"),
    ];
    let files = Files::with_contents(&[("/own/server.properties", "node.id=4\nlog.dirs=/tmp")]);
    let context = ProcessContext { files, ..context_with(&variables) };
    let Ok(Command::Run(Launch { options, .. })) = parse_line("", &context) else {
        panic!("it starts")
    };
    let topics: Vec<_> = options.topics.iter().map(|it| (&*it.name, it.partitions)).collect();
    assert_eq!(topics, [("a", Some(2)), ("b", Some(5))]);
    assert_eq!((options.config.node.node_id, options.notices), (4, Default::default()));
}

#[test]
fn a_topic_argument_overrides_the_same_topic_in_the_environment() {
    let context = context_with(&[("OTTLA_TOPICS", "a:2\nb:3")]);
    let Ok(Command::Run(Launch { options, .. })) = parse_line("--topic b:5", &context) else {
        panic!()
    };
    let topics: Vec<_> =
        options.topics.iter().map(|it| (it.name.as_str(), it.partitions)).collect();
    assert_eq!(topics, [("a", Some(2)), ("b", Some(5))]);
}

#[test]
fn kafkas_start_script_takes_its_file_and_overrides_but_not_kafkas_variables() {
    let files = Files::with_contents(&[("/k/s.properties", "num.partitions=3\nnode.id=4")]);
    let variables = [("KAFKA_NUM_PARTITIONS", "9"), ("OTTLA_HTTP_PORT", "1"), ("LOG_DIR", "/l")];
    let context = ProcessContext { files, ..context_with(&variables) };
    let parse = |line: String| parse(line.split(' ').map(OsString::from), &context);
    for script in ["/bin/kafka-server-start.sh", "kafka-server-start", "ottla tools server-start"] {
        let line = format!("{script} /k/s.properties --override node.id=5 --override=port=1");
        let Ok(Command::Run(Launch { options, .. })) = parse(line) else { panic!("{script}") };
        let config::BrokerConfig { topics, node, ottla, .. } = options.config;
        assert_eq!((topics.num_partitions, node.node_id, ottla.http_port), (3, 5, 1));
        assert_eq!(parse(script.to_owned()).unwrap_err().exit_code, 1);
        let daemon = parse(format!("{script} -daemon /k/s.properties"));
        let Ok(Command::Daemon { arguments, log }) = daemon else { panic!("{script}") };
        assert_eq!(arguments, ["tools", "server-start", "/k/s.properties"]);
        assert_eq!(log, Path::new("/l/kafkaServer.out"));
        let help = parse(format!("{script} --help"));
        assert!(matches!(help, Ok(Command::Show(text)) if text.contains("[-daemon]")), "{script}");
    }
}

#[test]
fn a_topic_may_have_the_settings_of_kafka_3_only_if_the_broker_poses_as_that() {
    let line = "--test --topic a:segment.bytes=100";
    assert!(failure_text(line).ends_with("(exit code 2)"));
    assert_eq!(parse_options(&format!("{line} --as-kafka 3.9")).topics.len(), 1);
}
