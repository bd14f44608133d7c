use super::*;
use getrandom::SysRng;
use rand_core::UnwrapErr;
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn sold(plan: &str) -> SaleTerms {
    let entitlements = vec!["tv".to_owned(), "recorder with 2 tuners".to_owned()];
    let plan = Plan { name: plan.to_owned(), entitlements, term_seconds: 30 * 86_400, lease_seconds: 3_600 };
    SaleTerms { plan, reseller: "corner shop".to_owned() }
}

fn try_issue(sold: SaleTerms) -> Result<IssuedCodes, CodesError> {
    IssuedCodes::issue(sold, 1, &mut UnwrapErr(SysRng))
}

fn issued(count: usize) -> IssuedCodes {
    IssuedCodes::issue(sold("premium"), count, &mut UnwrapErr(SysRng)).unwrap()
}

const HEAD: &str = "code,batch,plan,entitlements,term_seconds,lease_seconds,reseller\n";

fn secret_file(path: &Path, text: &str) {
    files::create_secret(path, text.as_bytes()).unwrap();
}

#[test]
fn codes_and_their_grants_round_trip_through_a_private_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("codes.csv");
    let codes = issued(50);
    codes.write_csv(&path).unwrap();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(fs::read_to_string(&path).unwrap().starts_with(&HEAD.replace('\n', ",serial\n")));
    let read = IssuedCodes::read_csv(&path).unwrap();
    assert_eq!((read.batch, &read.sold, &read.codes), (codes.batch, &codes.sold, &codes.codes));
    assert_eq!(read_codes(&path).unwrap(), codes.codes);

    let marked = dir.path().join("marked.csv");
    codes.write_csv_for(&marked, true).unwrap();
    assert!(fs::read_to_string(&marked).unwrap().starts_with("\u{feff}code,"));
    assert_eq!(IssuedCodes::read_csv(&marked).unwrap().codes, codes.codes);

    let mut bare = sold("bare");
    (bare.plan.entitlements, bare.plan.term_seconds) = (vec![], 0);
    let path = dir.path().join("bare.csv");
    try_issue(bare.clone()).unwrap().write_csv(&path).unwrap();
    assert_eq!(IssuedCodes::read_csv(&path).unwrap().sold, bare);
}

#[test]
fn a_legacy_file_with_only_a_plan_name_yields_its_codes_and_reports_the_missing_fields() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("codes.csv");
    let codes = issued(1);
    secret_file(&path, &format!("code,batch,plan\n{},{},premium\n", codes.codes[0], codes.batch));
    assert_eq!(read_codes(&path).unwrap(), codes.codes);
    let refused = IssuedCodes::read_csv(&path).unwrap_err().to_string();
    assert!(refused.contains("Older versions") && refused.contains("lease_seconds"), "{refused}");
}

#[test]
fn an_invalid_grant_is_rejected_before_codes_are_issued() {
    let with = |change: fn(&mut SaleTerms)| {
        let mut sold = sold("premium");
        change(&mut sold);
        try_issue(sold).unwrap_err().to_string()
    };
    assert!(with(|sold| sold.plan.entitlements = vec!["e".repeat(60); 20]).contains("token"));
    assert!(with(|sold| sold.plan.entitlements = vec!["e".to_owned(); 33]).contains("at most 32"));
    assert!(with(|sold| sold.plan.entitlements = vec!["a,b".to_owned()]).contains("an entitlement"));
    assert!(with(|sold| sold.plan.entitlements = vec![String::new()]).contains("an entitlement"));
    assert!(with(|sold| sold.reseller = "=cmd|' /C calc'".to_owned()).contains("a reseller"));
    assert!(with(|sold| sold.plan.lease_seconds = 0).contains("lease"));
}

#[test]
fn a_code_batch_never_overwrites_another() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("codes.csv");
    issued(1).write_csv(&path).unwrap();
    let again = issued(1).write_csv(&path);
    std::assert_matches!(again, Err(CodesError::File(FileError::Exists { .. })));
}

#[test]
fn an_empty_or_oversized_code_batch_is_rejected() {
    for count in [0, CODES_PER_ISSUE_MAX + 1] {
        let refused = IssuedCodes::issue(sold("premium"), count, &mut UnwrapErr(SysRng));
        std::assert_matches!(refused, Err(CodesError::Count(n)) if n == count);
    }
    assert_eq!(issued(5_000).codes.len(), 5_000, "more than one event carries");
    let named = try_issue(sold("=cmd|' /C calc'"));
    std::assert_matches!(named, Err(CodesError::Plan(_)));
}

#[test]
fn one_invalid_line_is_reported_and_the_whole_file_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("codes.csv");
    let codes = issued(3);
    let row = |n: usize| format!("{},{},premium,tv,0,60,shop\n", codes.codes[n], codes.batch);
    let twice = format!("{HEAD}{}{}{}", row(0), row(1), row(0));
    secret_file(&path, &twice);
    let refused = IssuedCodes::read_csv(&path).unwrap_err();
    std::assert_matches!(refused, CodesError::Row { line: 4, why: RowError::Twice, .. }, "{refused}");
}

#[test]
fn an_error_never_quotes_a_code() {
    let dir = tempfile::tempdir().unwrap();
    let code = issued(1).codes[0].to_string();
    let broken = [
        format!("code,batch,plan\n{code}x,cba_0,premium\n"),
        format!("code,batch,plan\n{code}\n"),
        format!("code,batch,plan\n{code},nothing,premium\n"),
        format!("kode,batch,plan\n{code},cba_0,premium\n"),
    ];
    for (index, text) in broken.iter().enumerate() {
        let path = dir.path().join(index.to_string());
        secret_file(&path, text);
        let refused = IssuedCodes::read_csv(&path).unwrap_err();
        let shown = format!("{refused} {refused:?}");
        assert!(!shown.contains(&code[..11]), "{shown}");
    }
}

#[test]
fn a_void_list_accepts_common_code_spellings() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("void.csv");
    let codes = issued(2);
    let spelled = codes.codes[0].to_string().to_lowercase().replace('-', " ");
    secret_file(
        &path,
        &format!("code,reason\n {spelled} , stolen in transit\n{},refunded\n", codes.codes[1]),
    );
    let orders = read_void_list(&path).unwrap();
    assert_eq!(
        orders[0],
        VoidOrder { line: 2, code: codes.codes[0].clone(), reason: "stolen in transit".into() }
    );
    assert_eq!(orders.len(), 2);
}

#[test]
fn a_void_list_is_read_from_a_spreadsheet_export_with_editor_line_numbers() {
    let dir = tempfile::tempdir().unwrap();
    let codes = issued(2).codes;
    let dashed = codes[0].to_string().replace('-', "\u{2013}");
    let list = format!("\u{feff}Reason;Code\r\n\r\nlost;{dashed}\r\n\"lost\r\nagain\";{}\r\n", codes[1]);
    let utf16 = list.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (name, bytes) in [("utf8", list.clone().into_bytes()), ("utf16", utf16)] {
        let path = dir.path().join(name);
        files::create_secret(&path, &bytes).unwrap();
        let read: Vec<_> = read_void_list(&path).unwrap().into_iter().map(|order| order.code).collect();
        assert_eq!(read, codes);
    }
    let path = dir.path().join("typo");
    secret_file(&path, &format!("{list}typo;XXXXX-XXXXX-XXXXX-XXXXX-X\r\n"));
    let refused = read_void_list(&path).unwrap_err();
    std::assert_matches!(refused, CodesError::Row { line: 6, .. }, "{refused}");
}

#[test]
fn a_void_list_without_reasons_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("void.csv");
    secret_file(&path, &format!("code,reason\n{},\n", issued(1).codes[0]));
    let refused = read_void_list(&path).unwrap_err();
    std::assert_matches!(refused, CodesError::Row { line: 2, why: RowError::NoReason, .. }, "{refused}");
}
