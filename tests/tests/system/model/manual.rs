//! The passages of the manual that explain why a step is skipped or refused.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Citation {
    pub why: &'static str,
    /// Relative to `docs`, and with the anchor of a heading unless the whole page applies.
    pub page: &'static str,
}

macro_rules! citations {
    ($($name:ident: $page:literal, $why:literal;)+) => {
        $(pub const $name: Citation = Citation { why: $why, page: $page };)+
        const ALL: &[Citation] = &[$($name),+];
    };
}

citations! {
    // Skips: the request lacks something to name, or nobody is in a position to take the action.
    NO_LICENSE: "customers/licenses.md#create-a-license", "there is no license to name";
    HAS_LICENSE: "customers/billing.md#requests", "a shop creates one license for a subscription";
    NO_PAYMENT: "reference/ledger.md#payments-and-refunds", "there is no payment of the last 400 days to name";
    NO_END: "customers/licenses.md#payments", "no period can follow an endless one";
    NO_ORDER: "customers/codes.md#orders-batches-and-resellers", "there is no order to name";
    NO_CHANGE: "customers/licenses.md#undo", "there is no change to name";
    NO_PAUSE: "customers/licenses.md#holds", "there is no pause with a reference to name";
    NO_NAME: "customers/privacy.md#erase-a-customer", "there is no customer to name";
    NO_EXPORT: "service/migration.md#exports-of-billing-systems", "the billing system has no running subscription to export";
    NO_SPARE: "customers/licenses.md#move-a-license", "there is no spare terminal";
    HAS_DEVICE: "customers/licenses.md#move-a-license", "the license has its device already";
    NO_BACKUP: "operate/recovery.md", "there is no backup";
    NO_HIGHER_LEVEL: "operate/upgrade.md", "the newest feature level is active";
    KEYRING_FULL: "operate/keys.md#rotate-encryption-keys", "the keyring takes no further key";
    CALLS_SUPPORT: "customers/support.md#handle-support-calls", "the screen sends the customer to support";
    NO_SESSION: "terminals/hardware-keys.md#in-the-field", "only a terminal in service proves its key";
    NO_SERVICE: "reference/authorizer.md#detection", "the attack needs a terminal that plays";
    NO_HOME: "fraud/clones.md#what-decides", "without a home, whoever enters the code is the owner";
    NEW_CODE: "fraud/clones.md#what-decides", "a code that was issued during the dispute decides wherever it is entered";
    NO_COPY: "fraud/clones.md", "there is no copy, or no code to enter on it";
    OLD_LEVEL: "reference/compatibility.md#upgrading-from-earlier-releases", "an old feature level is exempt";
    LOST_TO_COPY: "fraud/clones.md#what-decides", "the owner has lost service to a copy, which ends the run";
    // Refusals.
    USELESS_PAYMENT: "reference/ledger.md#payments-and-refunds", "the payment would give no service";
    FORBIDDEN: "reference/roles.md", "the caller's role lacks the permission";
    UNKNOWN_PLAN: "reference/ledger.md#which-plan-applies", "the plan is not defined";
    V1_STATE: "reference/compatibility.md#changes-from-api-version-1", "version 1 cannot change a license in this state";
    V1_DATE: "reference/compatibility.md#changes-from-api-version-1", "a renewal cannot shorten, nor a cancellation extend";
    V1_CONVERSION: "reference/ledger.md#convert-paid-time-to-a-code", "a code cannot hold what the license has";
    CODE_STAYS_UNUSED: "customers/codes.md#top-ups", "the code stays unused";
    FOREIGN_HOLD: "customers/licenses.md#holds", "the hold has another owner";
    NOT_UNDOABLE: "reference/ledger.md#undo", "the change can no longer be undone";
    DEVICE_TAKEN: "reference/ledger.md#which-license-a-device-has", "the device keeps another license";
    DEVICE_BLOCKED: "customers/support.md#stolen-terminals", "the device is revoked or stolen";
    NOT_APPLICABLE: "reference/api.md", "the command does not apply to the device's state";
    DISPUTED: "fraud/clones.md#customers-without-a-code", "a copy could take part";
    CONFIRMATION_ENDED: "fraud/clones.md#customers-without-a-code", "a new clone flag has ended the confirmation";
}

#[test]
fn every_citation_names_a_section_of_the_manual() {
    for Citation { page, .. } in ALL {
        let (file, anchor) =
            page.split_once('#').map_or((*page, None), |(file, anchor)| (file, Some(anchor)));
        let text = std::fs::read_to_string(tests::root().join("docs").join(file)).unwrap();
        let mut headings = text.lines().filter_map(|line| line.split_once("## "));
        let is_found =
            |anchor| headings.any(|(_, it)| it.to_lowercase().replace(',', "").replace(' ', "-") == anchor);
        assert!(anchor.is_none_or(is_found), "{page}");
    }
}
