//! Everything that can happen in a run, and the random choice of it.

use super::client::Role;
use ops_simulation::Chance;
use strum::{EnumIter, IntoEnumIterator as _, IntoStaticStr};

/// Most actions concern one of these customers, so that they meet. Bulk actions concern the first few of all customers.
pub const REGULARS: usize = 3;
pub const CUSTOMERS: usize = 52;

pub type Days = u64;

/// The customer, the caller, and the action. They are drawn without regard for the state.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Step(pub usize, pub Role, pub Action);

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Version {
    #[default]
    V1,
    V2,
}

/// What staff do about a bulk change or a policy step that waits for them.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Review {
    /// They approve the bulk change, or confirm the owner.
    #[default]
    Keep,
    Reject,
    /// They approve it, and then take it back.
    Revert,
}

/// What becomes of a write whose caller gets a timeout, and tries again.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Fate {
    #[default]
    Lost,
    Committed,
    CommittedAfterRetry,
}

/// The faults that can strike in the middle of an attack.
pub const INTERRUPTIONS: [Action; 6] = {
    use Action::*;
    [Reboot, Reset, Offline { minutes: 2 }, CutPower { after_steps: 6 }, LoseWrites, FailFlash]
};

#[derive(Clone, Copy, Debug, PartialEq, EnumIter, IntoStaticStr)]
pub enum Action {
    // Shops and billing staff.
    Subscribe(Days),
    /// A subscription whose first period starts in three days.
    SubscribeLater(Days),
    /// A period that starts `gap` days after the paid time.
    Pay {
        gap: i64,
        days: Days,
    },
    /// A period for the other plan, which starts now or else after the paid time.
    PayOtherPlan {
        at_once: bool,
        days: Days,
    },
    AllowTime(Days),
    CancelAtPeriodEnd,
    SetGrace(Days),
    GiveAddOn(Days),
    /// A pause with a reference, which replaces no other.
    AddPause,
    LiftLatest,
    Credit(Days),
    /// Counts back from the latest payment.
    Refund(usize),
    Card(Version),
    /// To a date this long after the paid time.
    Renew(Days),
    /// To a date this long after today.
    RenewUntil(Days),
    VoidOrder,
    /// Issues a code for each plan, and names only the plan if the cluster knows it.
    IssueByPlanName,
    Pause(Version, Days),
    PauseLater,
    Hold(&'static str),
    Lift(&'static str),
    Suspend,
    Resume,
    Cancel(Version, Days),
    WithdrawCancellation,
    ChangePlan(Version, Days),
    ToggleAddOn,
    EditPlan,
    Undo,
    Rename,
    Erase,
    Import(usize),
    ImportAgain,
    PayMany(usize),
    SuspendMany(usize, Review),
    // Customers and support.
    /// A code for this term, or for a lifetime if it is zero.
    Buy(Days),
    /// Its order names only the plan if the cluster knows it.
    BuyByPlanName(Days),
    /// The next write times out.
    TimeOut(Fate),
    TypeCard,
    TypeVoidCode,
    Detach,
    Attach {
        by_code: bool,
    },
    ReplaceTerminal(Version),
    SellTerminal,
    Reissue,
    // Operators.
    Command(&'static str),
    /// Until a reinstatement if the duration is zero.
    Restrict(Days),
    Revoke,
    Reinstate,
    MarkStolen,
    MarkFound,
    Retire,
    /// Replaces the terminal's security chip, and binds the device to it.
    Bind,
    Unbind,
    /// Administration that no customer may notice.
    Chore(usize),
    /// Has an effect only as the first step.
    StartAtLevel(u16),
    /// Plans exist only as codes until somebody edits one. Has an effect only as one of the first two steps.
    StartWithoutCatalog,
    RaiseLevel,
    RotateKeys,
    ExpireHistory,
    BackUp,
    Restore,
    // Faults.
    Wait(Days),
    /// The terminals run for half an hour, and nobody looks at their screens.
    Unattended,
    /// The terminal plays on three days in a row, which makes its network a home.
    Settle,
    /// The terminal restarts in the customer's other network.
    Move,
    Reboot,
    Reset,
    Offline {
        minutes: u64,
    },
    CutPower {
        after_steps: u32,
    },
    LoseWrites,
    FailFlash,
    TerminalClock {
        days_ahead: i64,
    },
    /// Log time jumps ahead, and the operator restores a backup.
    NodeClocks(Days),
    // Attackers.
    CloneTerminal {
        owner_reboots: bool,
        review: Review,
    },
    /// Switches a copy on, and leaves the dispute to the following steps.
    StartCopy,
    StopCopies,
    ResetCopies,
    /// The copies restart in other networks.
    MoveCopies,
    /// Somebody who knows the code enters it on a copy of a terminal that is at home.
    TypeCodeOnCopy,
    /// One of the [`INTERRUPTIONS`] strikes during the next attack.
    Interrupt(usize),
    ShareToken,
    /// A long flood leads to restrictions, about which staff then decide.
    Flood {
        zombies: usize,
        is_long: bool,
    },
    Forge,
    /// Lets a heartbeat interval pass, and checks who plays.
    Watch,
    /// Also checks the customer's pages in the console.
    Browse,
}

fn pick<T: Copy>(chance: &mut Chance, all: &[T]) -> T {
    all[chance.index(all.len())]
}

impl Action {
    /// Whether it needs no terminal.
    pub fn is_billing(self) -> bool {
        let kind = std::mem::discriminant(&self);
        Action::iter().take_while(|it| *it != Action::Buy(0)).any(|it| std::mem::discriminant(&it) == kind)
    }

    fn with_random_values(self, chance: &mut Chance, size_max: usize) -> Action {
        use Action::*;
        let days = pick(chance, &[2, 10, 30, 30, 365]);
        let delay = pick(chance, &[0, 0, 3, 10]);
        let version = pick(chance, &[Version::V1, Version::V2]);
        // The limits for a confirmation, for support staff, and for a single approver are 5, 25 and 50.
        let size = pick(chance, &[2, 5, 6, 25, 26, 50, CUSTOMERS]).min(size_max);
        let review = pick(chance, &[Review::Keep, Review::Keep, Review::Reject, Review::Revert]);
        let coin = chance.happens(500);
        match self {
            Subscribe(_) => Subscribe(days),
            SubscribeLater(_) => SubscribeLater(days),
            BuyByPlanName(_) => BuyByPlanName(days),
            RenewUntil(_) => RenewUntil(days),
            TimeOut(_) => TimeOut(pick(chance, &[Fate::Lost, Fate::Committed, Fate::CommittedAfterRetry])),
            Interrupt(_) => Interrupt(chance.index(INTERRUPTIONS.len())),
            Buy(_) => Buy(pick(chance, &[0, 30, 365])),
            Pay { .. } => Pay { gap: pick(chance, &[-5, 0, 0, 1, 2, 20]), days },
            PayOtherPlan { .. } => PayOtherPlan { at_once: coin, days },
            AllowTime(_) => AllowTime(days),
            SetGrace(_) => SetGrace(pick(chance, &[0, 3, 7, 30])),
            GiveAddOn(_) => GiveAddOn(days),
            Credit(_) => Credit(days),
            Refund(_) => Refund(pick(chance, &[0, 0, 1, 2])),
            Card(_) => Card(version),
            Renew(_) => Renew(days),
            Pause(..) => Pause(version, days.min(60)),
            Hold(_) => Hold(pick(chance, &["unpaid", "fraud"])),
            Lift(_) => Lift(pick(chance, &["unpaid", "fraud", "pause"])),
            Cancel(..) => Cancel(version, delay),
            ChangePlan(..) => ChangePlan(version, delay),
            Import(_) => Import(size),
            PayMany(_) => PayMany(size),
            SuspendMany(..) => SuspendMany(size, review),
            Attach { .. } => Attach { by_code: coin },
            ReplaceTerminal(_) => ReplaceTerminal(version),
            Command(_) => Command(pick(chance, &["challenge", "rekey", "notify", "throttle"])),
            Restrict(_) => Restrict(delay),
            Chore(_) => Chore(chance.index(super::chores::CHORES)),
            StartAtLevel(_) => StartAtLevel(pick(chance, &[12, 13, 14, 15])),
            // A lease lasts 3 days, and ledger entries are merged after 400.
            Wait(_) => Wait(pick(chance, &[1, 2, 4, 4, 12, 12, 35, if days == 2 { 410 } else { 1 }])),
            Offline { .. } => Offline { minutes: pick(chance, &[2, 10]) },
            CutPower { .. } => CutPower { after_steps: chance.below(16) as u32 },
            TerminalClock { .. } => TerminalClock { days_ahead: pick(chance, &[-30_000, -2, 0, 2, 101]) },
            NodeClocks(_) => NodeClocks(pick(chance, &[1, 5, 365])),
            CloneTerminal { .. } => CloneTerminal { owner_reboots: coin, review },
            Flood { .. } if coin => Flood { zombies: size.min(2), is_long: true },
            Flood { .. } => Flood { zombies: size.min(30), is_long: false },
            plain => plain,
        }
    }
}

/// Each seed enables a random subset of the actions, so that rare combinations occur in some runs.
pub fn draw(seed: u64, length: usize) -> Vec<Step> {
    use Action::*;
    let chance = &mut Chance::new(seed);
    let share = pick(chance, &[200, 350, 700]);
    // Changes of licenses are quick and have the most combinations, so most seeds have only those, and more of them.
    let first_omitted =
        pick(chance, &[None, Some(Bind), Some(Buy(0)), Some(Buy(0)), Some(Buy(0)), Some(Buy(0))]);
    let is_about_licenses = first_omitted.is_some();
    let is_billing = first_omitted == Some(Buy(0));
    let size_max =
        if is_billing { 1 } else { pick(chance, &[REGULARS, REGULARS, REGULARS, REGULARS, 6, CUSTOMERS]) };
    let regulars = pick(chance, &[1, 1, 2, REGULARS]).min(size_max);
    let length = if is_about_licenses { 2 * length } else { length };
    let candidates = Action::iter().take_while(|it| Some(*it) != first_omitted);
    let mut enabled = Vec::from_iter(
        candidates.filter(|it| !matches!(it, StartAtLevel(_) | StartWithoutCatalog) && chance.happens(share)),
    );
    enabled.push(Wait(0));
    let mut steps = Vec::new();
    if chance.happens(200) {
        steps.push(Step(0, Role::Usual, StartAtLevel(0).with_random_values(chance, 0)));
        enabled.extend([RaiseLevel, Buy(0)]);
    }
    if chance.happens(150) {
        steps.push(Step(0, Role::Usual, StartWithoutCatalog));
        enabled.extend([IssueByPlanName, BuyByPlanName(0)]);
    }
    enabled.extend(
        is_about_licenses
            .then_some([Undo, Pause(Version::V1, 0), Pay { gap: 0, days: 0 }, Refund(0)][chance.index(4)]),
    );
    for customer in 0..regulars {
        let purchase = pick(chance, &[Buy(0), Buy(0), Subscribe(0), SubscribeLater(0), Import(0)]);
        steps.push(Step(customer, Role::Usual, purchase.with_random_values(chance, customer + 1)));
    }
    if size_max > REGULARS {
        steps.push(Step(0, Role::Usual, Import(size_max)));
        enabled.extend([PayMany(0), SuspendMany(0, Review::Keep), Flood { zombies: 0, is_long: false }]);
    }
    // Without its counterpart, an action would leave most of the run without service or without effect.
    for (action, counterpart) in [
        (Restore, BackUp),
        (Revoke, Reinstate),
        (Restrict(0), Reinstate),
        (MarkStolen, MarkFound),
        (Suspend, Resume),
        (StartCopy, Unattended),
        (StartCopy, Settle),
        (TypeCodeOnCopy, StartCopy),
        (LiftLatest, AddPause),
        (VoidOrder, Card(Version::V1)),
        (Hold(""), Lift("")),
        (Detach, Attach { by_code: false }),
        (Retire, Attach { by_code: false }),
    ] {
        enabled.extend(enabled.contains(&action).then_some(counterpart));
    }
    for _ in 0..length {
        let role = if chance.happens(250) { pick(chance, &Role::ALL) } else { Role::Usual };
        let action = pick(chance, &enabled).with_random_values(chance, size_max);
        // A flood takes seconds to simulate.
        if matches!(action, Flood { .. }) {
            enabled.retain(|it| !matches!(it, Flood { .. }));
        }
        steps.push(Step(chance.index(regulars), role, action));
        let check = if chance.happens(100) { Browse } else { Watch };
        steps.extend(chance.happens(if is_billing { 20 } else { 300 }).then_some(Step(
            0,
            Role::Usual,
            check,
        )));
    }
    steps
}
