//! The endpoint, the region and the credentials of a bucket, from the variables and files that AWS's own tools read.
//!
//! The first of these is used: keys in variables, a web identity in variables, the profile in the files, a container's endpoint, and
//! an instance's metadata service. object_store would ask that service whenever it has nothing else, so this module decides.
//! Keys in a profile are read for each request, so they can be rotated.

use eagle_core::text::plain::plain;
use futures_util::future::BoxFuture;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, Checksum};
use object_store::{Certificate, ClientConfigKey, ClientOptions, CredentialProvider};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// Reads an environment variable.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Ways to get credentials. Each has the names that it needs, and those that it may have.
const KEYS: [&[&str]; 2] = [
    &["aws_access_key_id", "aws_secret_access_key"],
    &["aws_session_token"],
];
const WEB_IDENTITY: [&[&str]; 2] = [
    &["aws_web_identity_token_file", "aws_role_arn"],
    &["aws_role_session_name"],
];
const TASK: [&[&str]; 2] = [&["aws_container_credentials_relative_uri"], &[]];
const POD: [&[&str]; 2] = [
    &[
        "aws_container_credentials_full_uri",
        "aws_container_authorization_token_file",
    ],
    &[],
];

/// Other settings that are passed on, from a variable or else from the profile.
const SETTINGS: &[&str] = &[
    "aws_default_region",
    "aws_region",
    "aws_endpoint",
    "aws_endpoint_url",
    "aws_endpoint_url_s3",
    "aws_endpoint_url_sts",
    "aws_virtual_hosted_style_request",
    "aws_server_side_encryption",
    "aws_sse_kms_key_id",
    "aws_disable_bulk_delete",
];

pub(super) fn configured(variables: Variables<'_>) -> io::Result<AmazonS3Builder> {
    let variable = |name: &str| variables(&name.to_ascii_uppercase()).filter(|v| !v.is_empty());
    let profile = profile(&variable)?;
    let in_profile = |name: &str| {
        let short = name.strip_prefix("aws_").unwrap_or(name);
        profile.get(name).or_else(|| profile.get(short)).cloned()
    };
    let sources: [([&[&str]; 2], Variables<'_>); 6] = [
        (KEYS, &variable),
        (WEB_IDENTITY, &variable),
        (KEYS, &in_profile),
        (WEB_IDENTITY, &in_profile),
        (TASK, &variable),
        (POD, &variable),
    ];
    let mut settings: Vec<(&str, Option<String>)> = Vec::new();
    let is_complete = |([needed, _], find): &&([&[&str]; 2], Variables<'_>)| {
        needed.iter().all(|name| find(name).is_some())
    };
    match sources.iter().find(is_complete) {
        Some(([needed, optional], find)) => {
            let names = needed.iter().chain(*optional);
            settings.extend(names.map(|name| (*name, find(name))));
        }
        None => settings.push(("aws_metadata_endpoint", metadata_endpoint(&variable)?)),
    }
    settings.extend(SETTINGS.iter().map(|name| (*name, in_profile(name))));
    settings.extend(SETTINGS.iter().map(|name| (*name, variable(name))));

    let setting = |name: &str| variable(name).or_else(|| in_profile(name));
    let mut builder = AmazonS3Builder::new();
    if let Some(path) = setting("aws_ca_bundle") {
        let trusting = trusting(&path)
            .map_err(|why| io::Error::other(format!("{path} (AWS_CA_BUNDLE): {why}")));
        builder = builder.with_client_options(trusting?);
    }
    // A bucket with Object Lock demands a checksum, and some other stores refuse one.
    if !setting("aws_request_checksum_calculation")
        .is_some_and(|it| it.eq_ignore_ascii_case("when_required"))
    {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let is_in_variables = sources[..2].iter().any(|source| is_complete(&source));
    if let Some(first) = keys_in(&profile).filter(|_| !is_in_variables) {
        let names = [
            "home",
            "aws_profile",
            "aws_config_file",
            "aws_shared_credentials_file",
        ];
        let variables = names
            .into_iter()
            .filter_map(|name| Some((name, variable(name)?)))
            .collect();
        builder = builder.with_credentials(Arc::new(ProfileKeys { variables, first }));
    }
    for (name, value) in settings {
        let Some(value) = value else { continue };
        if name.starts_with("aws_endpoint") && value.starts_with("http://") {
            builder = builder.with_allow_http(true);
        }
        builder = builder.with_config(name.parse().map_err(io::Error::other)?, value);
    }
    if let Some(region) =
        variable("aws_default_region").filter(|_| variable("aws_region").is_none())
    {
        builder = builder.with_region(region);
    }
    // A part of 16 MiB must arrive within this time.
    Ok(builder.with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), "2m"))
}

/// Options that trust the authorities in a PEM file too.
fn trusting(path: &str) -> io::Result<ClientOptions> {
    let authorities =
        Certificate::from_pem_bundle(&std::fs::read(path)?).map_err(io::Error::other)?;
    if authorities.is_empty() {
        return Err(io::Error::other("it has no certificate"));
    }
    Ok(authorities
        .into_iter()
        .fold(ClientOptions::new(), ClientOptions::with_root_certificate))
}

fn keys_in(profile: &BTreeMap<String, String>) -> Option<Arc<AwsCredential>> {
    Some(Arc::new(AwsCredential {
        key_id: profile.get("aws_access_key_id")?.clone(),
        secret_key: profile.get("aws_secret_access_key")?.clone(),
        token: profile.get("aws_session_token").cloned(),
    }))
}

/// The keys that the profile has at the moment.
#[derive(Debug)]
struct ProfileKeys {
    /// Those that choose the files and the profile.
    variables: BTreeMap<&'static str, String>,
    /// For a moment in which the file is being rewritten.
    first: Arc<AwsCredential>,
}

impl CredentialProvider for ProfileKeys {
    type Credential = AwsCredential;

    fn get_credential<'s, 'f>(&'s self) -> BoxFuture<'f, object_store::Result<Arc<AwsCredential>>>
    where
        's: 'f,
    {
        let profile = profile(&|name| self.variables.get(name).cloned());
        let keys = profile.ok().as_ref().and_then(keys_in);
        Box::pin(std::future::ready(Ok(
            keys.unwrap_or_else(|| self.first.clone())
        )))
    }
}

/// The address of the instance's metadata service, `None` for the usual one. Fails unless the user has asked for that service.
fn metadata_endpoint(variable: Variables<'_>) -> io::Result<Option<String>> {
    let endpoint = variable("aws_ec2_metadata_service_endpoint");
    let is_asked = match variable("aws_ec2_metadata_disabled") {
        Some(disabled) => disabled.eq_ignore_ascii_case("false"),
        None => endpoint.is_some(),
    };
    if !is_asked {
        return Err(io::Error::other(
            "there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_WEB_IDENTITY_TOKEN_FILE and \
             AWS_ROLE_ARN, or write them into a profile in ~/.aws. To use the role of this instance, set \
             AWS_EC2_METADATA_DISABLED=false",
        ));
    }
    Ok(endpoint.map(|endpoint| endpoint.trim_end_matches('/').to_owned()))
}

/// The values of the chosen profile. Those of the credentials file replace those of the config file.
fn profile(variable: Variables<'_>) -> io::Result<BTreeMap<String, String>> {
    let chosen = variable("aws_profile");
    let name = chosen.as_deref().unwrap_or("default");
    let mut values = BTreeMap::new();
    for (setting, file) in [
        ("aws_config_file", "config"),
        ("aws_shared_credentials_file", "credentials"),
    ] {
        let usual = || Some(format!("{}/.aws/{file}", variable("home")?));
        let Some(path) = variable(setting).or_else(usual) else {
            continue;
        };
        let unreadable = |why: &dyn std::fmt::Display| io::Error::other(format!("{path}: {why}"));
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            read => zeroize::Zeroizing::new(read.map_err(|error| unreadable(&error))?),
        };
        let text = plain(&bytes).ok_or_else(|| unreadable(&"it is damaged UTF-16"))?;
        values.extend(section(&String::from_utf8_lossy(&text), name));
    }
    if chosen.is_some() && values.is_empty() {
        let why = format!("the files in ~/.aws have no profile '{name}' (AWS_PROFILE)");
        return Err(io::Error::other(why));
    }
    // These keys would be used as they are, and not for the role that the user means.
    if values.contains_key("role_arn") && !values.contains_key("web_identity_token_file") {
        values.retain(|name, _| !KEYS[0].contains(&name.as_str()));
    }
    Ok(values)
}

/// The lines `name = value` under `[profile]` or `[profile NAME]`. Indented lines belong to a service, and are skipped.
fn section(text: &str, profile: &str) -> Vec<(String, String)> {
    let mut is_inside = false;
    let mut is_nested = false;
    let mut values = Vec::new();
    for line in text.lines() {
        if let Some((title, _)) = line
            .trim()
            .strip_prefix('[')
            .and_then(|l| l.split_once(']'))
        {
            is_inside = title.strip_prefix("profile ").unwrap_or(title).trim() == profile;
            is_nested = false;
        } else if let Some((name, value)) = line.split_once('=')
            && is_inside
            && !line.trim_start().starts_with(['#', ';'])
            && !(is_nested && line.starts_with([' ', '\t']))
        {
            is_nested = value.trim().is_empty();
            if !is_nested {
                values.push((name.trim().to_ascii_lowercase(), value.trim().to_owned()));
            }
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;
    use AmazonS3ConfigKey::{AccessKeyId, Endpoint, MetadataEndpoint, Region, RoleArn, Token};

    fn builder(variables: &[(&str, &str)]) -> io::Result<AmazonS3Builder> {
        configured(&|name| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    fn value(variables: &[(&str, &str)], key: AmazonS3ConfigKey) -> Option<String> {
        builder(variables).unwrap().get_config_value(&key)
    }

    #[test]
    fn the_metadata_service_is_used_only_on_request() {
        let endpoint = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:9/");
        for variables in [
            &[][..],
            &[("AWS_ACCESS_KEY_ID", "half")],
            &[("AWS_ROLE_ARN", "half")],
            &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:9")],
            &[endpoint, ("AWS_EC2_METADATA_DISABLED", "true")],
        ] {
            let error = builder(variables).expect_err("no credentials");
            assert!(error.to_string().contains("no credentials"), "{error}");
        }
        let found = value(&[endpoint], MetadataEndpoint);
        assert_eq!(found.as_deref(), Some("http://127.0.0.1:9"));
    }

    #[test]
    fn profiles_are_read_as_people_save_them_and_variables_come_first() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join(".aws");
        std::fs::create_dir(&folder).unwrap();
        let config = "\u{feff}[profile site]\r\nregion = north\r\ns3 =\r\n  endpoint_url = wrong\r\n\
                      [default]\r\nregion=south\r\n";
        std::fs::write(folder.join("config"), config).unwrap();
        let keys = "# old\n[site]\nAWS_ACCESS_KEY_ID = filed\naws_secret_access_key = a=b\naws_session_token = t\n";
        let utf16 = [0xfeff].into_iter().chain(keys.encode_utf16());
        let utf16: Vec<u8> = utf16.flat_map(u16::to_le_bytes).collect();
        std::fs::write(folder.join("credentials"), utf16).unwrap();

        let home = ("HOME", home.path().to_str().unwrap());
        let site = [home, ("AWS_PROFILE", "site")];
        assert_eq!(value(&site, AccessKeyId).as_deref(), Some("filed"));
        assert_eq!(value(&site, Region).as_deref(), Some("north"));
        assert_eq!(value(&site, Endpoint), None);

        let short = [&site[..], &[("AWS_ENDPOINT", "http://127.0.0.1:9")]].concat();
        assert_eq!(
            value(&short, Endpoint).as_deref(),
            Some("http://127.0.0.1:9")
        );

        let keys = [("AWS_ACCESS_KEY_ID", "set"), ("AWS_SECRET_ACCESS_KEY", "s")];
        let both = [&site[..], &keys, &[("AWS_DEFAULT_REGION", "east")]].concat();
        assert_eq!(value(&both, AccessKeyId).as_deref(), Some("set"));
        assert_eq!(value(&both, Token), None, "the token is of other keys");
        assert_eq!(value(&both, Region).as_deref(), Some("east"));

        let identity = [("AWS_WEB_IDENTITY_TOKEN_FILE", "f"), ("AWS_ROLE_ARN", "r")];
        let both = [&site[..], &identity].concat();
        assert_eq!(value(&both, RoleArn).as_deref(), Some("r"));
        assert_eq!(value(&both, AccessKeyId), None);

        let error = builder(&[home, ("AWS_PROFILE", "absent")]).expect_err("no profile");
        assert!(error.to_string().contains("'absent'"), "{error}");
    }
}
