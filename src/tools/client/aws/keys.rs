//! Where the keys for a login come from. Variables and files are read at each login, so that a tool which
//! runs for long outlasts their renewal. No metadata address is asked unless the properties say so.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;

use tokio::runtime::{Builder, Runtime};

use super::sts::Role;
use crate::client::ClientError;
use crate::client::properties::{ClientProperties, read_text_file};
use ottla_base::common::{Secret, lock};
use ottla_base::env::{Env, Net, Tasks};
use ottla_remote::PlatformKeys;
use ottla_security::sasl::LoginModules;

const PLATFORM_KEY: &str = "ottla.aws.credentials";
/// Only Amazon's own tools can follow these keys of a profile.
const INDIRECT_KEYS: [&str; 4] = ["role_arn", "credential_process", "sso_session", "sso_start_url"];

#[derive(Clone)]
pub struct Keys {
    pub id: String,
    pub secret: Secret,
    pub token: Option<Secret>,
}

impl Keys {
    /// `names` are those of the id, the secret and the token.
    fn find(names: [&str; 3], value: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let [id, secret, token] = names.map(value);
        Some(Self { id: id?, secret: Secret::new(secret?), token: token.map(Secret::new) })
    }
}

pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|it| it.trim().to_owned()).filter(|it| !it.is_empty())
}

/// The values of `profile` in a file of Amazon's, where `config` writes `[profile NAME]`.
fn parse_profile(text: &str, profile: &str) -> BTreeMap<String, String> {
    let (mut values, mut is_wanted) = (BTreeMap::new(), false);
    for line in text.lines().map(str::trim) {
        if let Some((section, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']')) {
            is_wanted = section.trim().trim_start_matches("profile ").trim() == profile;
        } else if let Some((key, value)) = line.split_once('=').filter(|_| is_wanted) {
            let value = value.split_whitespace().next().unwrap_or_default();
            values.insert(key.trim().to_lowercase(), value.to_owned());
        }
    }
    values.retain(|_, value| !value.is_empty());
    values
}

fn read_profile(profile: &str) -> Result<BTreeMap<String, String>, ClientError> {
    let mut values = BTreeMap::new();
    for [name, file] in
        [["AWS_CONFIG_FILE", "config"], ["AWS_SHARED_CREDENTIALS_FILE", "credentials"]]
    {
        let usual = || Some(std::env::home_dir()?.join(".aws").join(file));
        let path = variable(name).map(PathBuf::from).or_else(usual);
        let Some(path) = path.filter(|it| it.exists()) else { continue };
        values.extend(parse_profile(&read_text_file(&path)?, profile));
    }
    Ok(values)
}

pub struct KeySource {
    /// `awsProfileName`
    profile: Option<String>,
    /// `awsRoleAccessKeyId` and its fellows, with which the role is assumed.
    role_keys: Option<Keys>,
    role: Option<Role>,
    /// It is `None` unless the platform may be asked, and has its provider after the first time.
    platform: Option<Mutex<Option<PlatformKeys>>>,
    runtime: Runtime,
    env: Env,
}

impl KeySource {
    pub fn new(properties: &ClientProperties, modules: &LoginModules) -> Result<Self, ClientError> {
        let option = |key: &str| modules.option(key).map(str::to_owned);
        let names = ["awsRoleAccessKeyId", "awsRoleSecretAccessKey", "awsRoleSessionToken"];
        let asks_platform = properties.choice(PLATFORM_KEY, &["static", "platform"])? == "platform";
        let runtime = Builder::new_current_thread().enable_all().build()?;
        // Amazon's library takes a profile's keys before any role.
        let role =
            Role::from_options(modules).filter(|_| modules.option("awsProfileName").is_none());
        Ok(Self {
            profile: option("awsProfileName"),
            role_keys: Keys::find(names, option).filter(|_| role.is_some()),
            role,
            platform: asks_platform.then(Mutex::default),
            env: runtime.block_on(async { Env::real(Net::default(), Tasks::current()) }),
            runtime,
        })
    }

    fn profile_name(&self) -> String {
        self.profile.clone().or_else(|| variable("AWS_PROFILE")).unwrap_or_else(|| "default".into())
    }

    /// For a broker whose name does not tell it.
    pub fn region(&self) -> Result<Option<String>, ClientError> {
        match variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")) {
            Some(region) => Ok(Some(region)),
            None => Ok(read_profile(&self.profile_name())?.remove("region")),
        }
    }

    pub fn get(&self, region: &str) -> Result<Keys, ClientError> {
        let Some(role) = &self.role else { return self.own_keys(region) };
        let own_keys = || self.role_keys.clone().map_or_else(|| self.own_keys(region), Ok);
        role.keys(&own_keys, region, &self.runtime, &self.env)
    }

    /// A profile that the properties name comes before the variables, and no other keys stand in for it.
    fn own_keys(&self, region: &str) -> Result<Keys, ClientError> {
        let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
        if let Some(keys) = Keys::find(names, variable).filter(|_| self.profile.is_none()) {
            return Ok(keys);
        }
        let name = self.profile_name();
        let profile = read_profile(&name)?;
        let found = Keys::find(names, |key| profile.get(&key.to_lowercase()).cloned());
        let indirect = INDIRECT_KEYS.into_iter().find(|it| profile.contains_key(*it));
        let problem = match (found, indirect, &self.platform) {
            (_, Some(key), _) => format!(
                "The profile {name} has {key}, which the tools do not follow. Give awsRoleArn, or the \
                 variables from `aws configure export-credentials --format env`."
            ),
            (Some(keys), ..) => return Ok(keys),
            _ if self.profile.is_some() => {
                format!("Amazon's files have no keys of the profile {name}.")
            }
            (.., Some(platform)) => return self.platform_keys(platform, region),
            _ => format!(
                "An IAM login needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or keys in the profile \
                 {name}. For the role of this machine or pod, add {PLATFORM_KEY}=platform to the properties."
            ),
        };
        Err(ClientError::Config(problem))
    }

    fn platform_keys(
        &self,
        platform: &Mutex<Option<PlatformKeys>>,
        region: &str,
    ) -> Result<Keys, ClientError> {
        let mut platform = lock(platform);
        let provider = platform.take().map_or_else(|| PlatformKeys::new(region, &self.env), Ok);
        let keys = provider.and_then(|it| self.runtime.block_on(platform.insert(it).get()));
        let (id, secret, token) = keys
            .map_err(|cause| ClientError::Sasl(format!("The platform gives no keys: {cause}")))?;
        Ok(Keys { id, secret, token })
    }
}

#[test]
fn a_profile_is_read_from_either_file_as_people_write_it() {
    let text = "[default]\r\nregion=a\r\n\r\n[ profile prod ] ; ours\r\n# region = b\r\n  Region = c # why\r\n\
        token = x/y==\r\nempty =\r\n[prod2]\r\nregion = d";
    let values = parse_profile(text, "prod");
    assert_eq!([&values["region"], &values["token"]], ["c", "x/y=="]);
    assert!(!values.contains_key("empty"));
}
