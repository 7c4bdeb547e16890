//! Tests with a server on the loopback address that answers like EC2.

use std::collections::VecDeque;

use alloy_config::decode_foreign;
use axum::Router;
use axum::extract::State;
use serde_json::{Value as Json, json};

use super::*;

type Script = Arc<Mutex<(VecDeque<(u16, &'static str)>, Vec<String>)>>;

/// Starts a server that answers from a script, and records the bodies of the requests.
async fn ec2(answers: impl IntoIterator<Item = (u16, &'static str)>) -> (String, Script) {
    async fn answer(
        State(script): State<Script>,
        body: String,
    ) -> (::http::StatusCode, &'static str) {
        let mut script = script.lock().unwrap();
        script.1.push(body);
        let (status, text) = script.0.pop_front().expect("an expected request");
        (::http::StatusCode::from_u16(status).unwrap(), text)
    }
    let script: Script = Arc::new(Mutex::new((answers.into_iter().collect(), Vec::new())));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let app = Router::new().fallback(answer).with_state(script.clone());
    tokio::spawn(async move { axum::serve(listener, app).await });
    (url, script)
}

fn arguments(more: Json) -> Result<Arc<Arguments>, String> {
    let mut fields = json!({"region": "eu-west-1", "access_key": "AKID", "secret_key": "s"});
    fields
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    let decoded = decode_foreign(fields.as_object().unwrap(), &[]);
    decoded
        .map(Arc::new)
        .map_err(|problems| format!("{problems:?}"))
}

async fn look(ec2: &Ec2, arguments: &Arc<Arguments>) -> Result<Vec<Target>, String> {
    let looked = ec2.look(arguments).await;
    assert_eq!(looked.keys().collect::<Vec<_>>(), ["eu-west-1"]);
    match looked.into_values().next() {
        Some(Outcome::Targets(targets)) => Ok(targets),
        Some(Outcome::Failed(reason)) => Err(reason),
        _ => unreachable!("a look finds targets or fails"),
    }
}

const ZONES: &str = "<DescribeAvailabilityZonesResponse><availabilityZoneInfo><item><zoneName>eu-west-1a</zoneName>\
    <zoneId>euw1-az3</zoneId></item></availabilityZoneInfo></DescribeAvailabilityZonesResponse>";

const FIRST: &str = r#"<?xml version="1.0" encoding="UTF-8"?>
<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">
  <reservationSet><item><ownerId>123</ownerId><instancesSet>
    <item>
      <instanceId>i-1</instanceId><imageId>ami-1</imageId><instanceState><code>16</code><name>running</name></instanceState>
      <privateDnsName>ip-10-0-0-1.internal</privateDnsName><dnsName>ec2-1.example</dnsName>
      <instanceType>t3.small</instanceType><placement><availabilityZone>eu-west-1a</availabilityZone></placement>
      <subnetId>subnet-1</subnetId><vpcId>vpc-1</vpcId><architecture>x86_64</architecture>
      <privateIpAddress>10.0.0.1</privateIpAddress><ipAddress>192.0.2.1</ipAddress>
      <networkInterfaceSet>
        <item><subnetId>subnet-1</subnetId><attachment><deviceIndex>0</deviceIndex></attachment></item>
        <item><subnetId>subnet-2</subnetId><attachment><deviceIndex>1</deviceIndex></attachment><ipv6AddressesSet>
          <item><ipv6Address>2001:db8::1</ipv6Address><isPrimaryIpv6>false</isPrimaryIpv6></item>
          <item><ipv6Address>2001:db8::2</ipv6Address><isPrimaryIpv6>true</isPrimaryIpv6></item>
        </ipv6AddressesSet></item>
        <item><subnetId>subnet-1</subnetId></item>
      </networkInterfaceSet>
      <tagSet><item><key>aws:team/name</key><value>a &amp; b</value></item><item><key>empty</key><value/></item></tagSet>
    </item>
    <item><instanceId>i-2</instanceId><instanceState><name>terminated</name></instanceState></item>
  </instancesSet></item></reservationSet>
  <nextToken>more==</nextToken>
</DescribeInstancesResponse>"#;

const LAST: &str = "<DescribeInstancesResponse><reservationSet><item><instancesSet><item><instanceId>i-3</instanceId>\
    <vpcId>v</vpcId><networkInterfaceSet><item><subnetId>s</subnetId><ipv6AddressesSet><item>\
    <ipv6Address>2001:db8::3</ipv6Address></item></ipv6AddressesSet></item></networkInterfaceSet></item></instancesSet>\
    </item></reservationSet></DescribeInstancesResponse>";

#[tokio::test]
async fn all_pages_become_targets_with_prometheuss_labels() {
    let (url, script) = ec2([(200, ZONES), (200, FIRST), (200, LAST), (200, LAST)]).await;
    let filter =
        json!([{"name": "tag:env", "values": ["a b", "c"]}, {"name": "vpc-id", "values": ["v"]}]);
    let arguments = arguments(json!({"endpoint": url, "port": 9100, "filter": filter})).unwrap();
    let discovery = Ec2::default();
    let targets = look(&discovery, &arguments).await.unwrap();
    let labels = |target: &Target| {
        let labels = target.0.iter();
        labels
            .map(|(name, value)| format!("{}={value}", name.trim_start_matches("__meta_ec2_")))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        labels(&targets[0]),
        [
            "__address__=10.0.0.1:9100",
            "ami=ami-1",
            "architecture=x86_64",
            "availability_zone=eu-west-1a",
            "availability_zone_id=euw1-az3",
            "default_ipv6_address=2001:db8::2",
            "instance_id=i-1",
            "instance_state=running",
            "instance_type=t3.small",
            "ipv6_addresses=,2001:db8::1,2001:db8::2,",
            "owner_id=123",
            "primary_ipv6_addresses=,,2001:db8::2,",
            "primary_subnet_id=subnet-1",
            "private_dns_name=ip-10-0-0-1.internal",
            "private_ip=10.0.0.1",
            "public_dns_name=ec2-1.example",
            "public_ip=192.0.2.1",
            "region=eu-west-1",
            "subnet_id=,subnet-1,subnet-2,",
            "tag_aws_team_name=a & b",
            "tag_empty=",
            "vpc_id=vpc-1",
        ]
    );
    assert_eq!(
        targets.len(),
        2,
        "an instance without an address is no target"
    );
    assert_eq!(targets[1].get("__address__"), Some("[2001:db8::3]:9100"));

    look(&discovery, &arguments).await.unwrap();
    let asked = script.lock().unwrap().1.clone();
    let list = "Action=DescribeInstances&MaxResults=1000&Filter.1.Name=tag%3Aenv&Filter.1.Value.1=a%20b\
                &Filter.1.Value.2=c&Filter.2.Name=vpc-id&Filter.2.Value.1=v";
    let version = "&Version=2016-11-15";
    assert_eq!(
        asked,
        [
            format!("Action=DescribeAvailabilityZones{version}"),
            format!("{list}{version}"),
            format!("{list}&NextToken=more%3D%3D{version}"),
            format!("{list}{version}"),
        ]
    );
}

#[tokio::test]
async fn a_refusal_is_shown_and_zones_are_not_needed() {
    const REFUSED: &str = "<Response><Errors><Error><Code>UnauthorizedOperation</Code><Message>You are not authorized\
                           </Message></Error></Errors></Response>";
    let (url, _) = ec2([
        (403, REFUSED),
        (200, LAST),
        (403, REFUSED),
        (403, REFUSED),
        (403, "<a"),
        (200, "<a"),
    ])
    .await;
    let arguments = arguments(json!({"endpoint": url})).unwrap();
    let discovery = Ec2::default();
    assert_eq!(look(&discovery, &arguments).await.unwrap().len(), 1);
    let error = look(&discovery, &arguments).await.unwrap_err();
    assert!(
        error.ends_with("403 Forbidden: UnauthorizedOperation: You are not authorized"),
        "{error}"
    );
    let error = look(&discovery, &arguments).await.unwrap_err();
    assert!(
        error.starts_with("EC2's answer is not valid XML"),
        "{error}"
    );
}

#[test]
fn arguments_that_ask_for_nothing_are_an_error() {
    let check = |more: Json, expected: &str| {
        let error = arguments(more).err().expect("an error");
        assert!(error.contains(expected), "{error}");
    };
    check(
        json!({"filter": [{"name": "a", "values": []}]}),
        "a filter needs at least one value",
    );
    check(json!({"refresh_interval": "0s"}), "must be above zero");
    check(json!({"endpoint": "ec2.example"}), "has no scheme");
    check(
        json!({"secret_key": ""}),
        "access_key and secret_key must be set together",
    );
}
