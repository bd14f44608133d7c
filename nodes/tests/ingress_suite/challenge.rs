//! Challenges, as they look from the bus: a verdict asks, and an activation answers.

use crate::terminal::{Live, Terminal};
use crate::world::{World, reason};
use events::ids::BootId;
use events::license::code::ActivationCode;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Factor, Factors, FlagKind, Legitimacy};
use events::vocabulary::{Event, OperationOrdered, PoliciesAdopted, Tick};
use nodes::bus::subject::UpKind;
use projector::WantOperation;
use projector::view::FlagSubject;
use protocol::envelope::{ActivationBody, Answer, PreparedActivation, SuiteSet, Ticket, VerdictBody};

const LADDER: &str = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [\n\
                      { challenge = [\"otp\", \"signature\"], within = \"15m\" },\n{ restrict = \"24h\" },\n]\n";

/// Two terminals that hold the same record and took the same session over, and a cluster that asks before it restricts.
struct Pair {
    world: World,
    terminal: Terminal,
    honest: Live,
    copy: Live,
    code: ActivationCode,
}

const HONEST: u8 = 3;
const COPY: u8 = 4;

fn asked() -> Factors {
    [Factor::Otp, Factor::Signature].into_iter().collect()
}

impl Pair {
    async fn found(offered: SuiteSet) -> Pair {
        let mut world = World::new().await;
        world.commit(&[
            PoliciesAdopted { text: LADDER.into(), by: "ada".into(), reason: "a test".into() }.into()
        ]);
        let terminal = Terminal { offered, ..world.burn() };
        let code = world.sell_code();
        let ticket = terminal.hello(&world).await;
        let body = terminal.activation_body(Some(code.clone()));
        let prepared = terminal.seal_activation(&world, &ticket, &body);
        let (index, Answer::Granted(grant)) = terminal.ask_activation(&world, &prepared).await else {
            panic!()
        };
        let mut first = terminal.after_activation(&prepared, index, &grant);
        terminal.beat(&world, &mut first).await;
        let mut copy = terminal.resume(&world, &first, 2).await;
        terminal.beat(&world, &mut copy).await;
        let mut honest = terminal.resume(&world, &first, HONEST).await;
        terminal.beat(&world, &mut honest).await;
        let copy = terminal.resume(&world, &copy, COPY).await;
        let subject = FlagSubject::Device(terminal.id);
        assert!(world.nodes[0].fold.read(|fold| fold.open_flag(FlagKind::Clone, &subject).is_some()));
        Pair { world, terminal, honest, copy, code }
    }

    /// What the leader does.
    fn obey(&mut self) -> usize {
        let wanted = self.world.nodes[0].fold.read(|fold| fold.wanted_operations());
        let order = |want| {
            let WantOperation { kind, device, cause, expires } = want;
            Event::from(OperationOrdered { kind, device, cause, expires })
        };
        let orders: Vec<_> = wanted.into_iter().map(order).collect();
        if !orders.is_empty() {
            self.world.commit(&orders);
        }
        orders.len()
    }

    fn wait(&mut self, millis: u64) {
        self.world.log.advance(millis);
        self.world.clock.advance(millis);
        self.world.commit(&[Tick {}.into()]);
        self.obey();
    }

    async fn beat(&mut self) -> (VerdictBody, VerdictBody) {
        let honest = self.terminal.beat(&self.world, &mut self.honest).await;
        (honest, self.terminal.beat(&self.world, &mut self.copy).await)
    }

    fn seal(&self, boot: u8, ticket: &Ticket, code: Option<ActivationCode>) -> PreparedActivation {
        let random = ActivationBody::random_over(ticket, [boot; 16]);
        let boot = BootId::from_bytes([boot; 16]);
        let body = ActivationBody { boot, random, ..self.terminal.activation_body(code) };
        self.terminal.seal_activation(&self.world, ticket, &body)
    }

    async fn answer(&self, boot: u8, code: Option<ActivationCode>) -> Result<Live, RejectionReason> {
        let ticket = self.terminal.hello(&self.world).await;
        let prepared = self.seal(boot, &ticket, code);
        match self.terminal.ask_activation(&self.world, &prepared).await {
            (index, Answer::Granted(grant)) => Ok(self.terminal.after_activation(&prepared, index, &grant)),
            (_, Answer::Refused(reason)) => Err(reason),
        }
    }
}

fn able() -> SuiteSet {
    SuiteSet::ALL.with_abilities(ANSWERS_CHALLENGES)
}

#[tokio::test]
async fn of_two_terminals_with_one_identity_the_one_that_answers_is_served_and_the_other_restricted() {
    let mut pair = Pair::found(able()).await;
    assert_eq!(pair.obey(), 1);
    let (honest, copy) = pair.beat().await;
    assert_eq!((honest.asks, copy.asks), (asked(), asked()));
    assert_eq!((honest.legitimacy, copy.legitimacy), (Legitimacy::Suspect, Legitimacy::Suspect));

    pair.honest = pair.answer(HONEST, None).await.unwrap();
    let (honest, copy) = pair.beat().await;
    assert_eq!((honest.asks, copy.asks), (Factors::NONE, asked()));
    pair.beat().await;
    pair.wait(16 * 60_000);
    let (honest, copy) = pair.beat().await;
    assert_eq!((honest.legitimacy, copy.legitimacy), (Legitimacy::Legitimate, Legitimacy::Restricted));
    assert!(honest.notice.is_none() && copy.notice.is_some(), "the copy's screen names the case");
    assert_eq!(honest.asks, Factors::NONE);
}

#[tokio::test]
async fn if_both_terminals_give_every_proof_the_activation_code_decides() {
    let mut pair = Pair::found(able()).await;
    pair.obey();
    pair.beat().await;
    pair.honest = pair.answer(HONEST, None).await.unwrap();
    pair.copy = pair.answer(COPY, None).await.unwrap();
    pair.beat().await;
    pair.wait(14 * 60_000);
    let (honest, copy) = pair.beat().await;
    assert_eq!(
        (honest.legitimacy, honest.asks, copy.asks),
        (Legitimacy::Suspect, Factors::CODE, Factors::CODE)
    );
    for millis in [60_000, events::time::DAY_MILLIS] {
        pair.wait(millis);
        pair.beat().await;
        pair.beat().await;
    }
    pair.obey();
    let (honest, copy) = pair.beat().await;
    assert_eq!((honest.legitimacy, copy.legitimacy), (Legitimacy::Restricted, Legitimacy::Restricted));
    assert_eq!((honest.asks, copy.asks), (Factors::CODE, Factors::CODE));

    let another = pair.world.sell_code();
    assert_eq!(pair.answer(COPY, Some(another)).await.err(), Some(RejectionReason::CodeRefused));
    let code = pair.code.clone();
    pair.honest = pair.answer(HONEST, Some(code)).await.unwrap();
    let (honest, copy) = pair.beat().await;
    assert_eq!((honest.legitimacy, copy.legitimacy), (Legitimacy::Legitimate, Legitimacy::Restricted));
    assert_eq!(pair.answer(COPY, None).await.err(), Some(RejectionReason::NotLicensed));
}

#[tokio::test]
async fn agents_of_the_first_release_never_get_a_bit_or_a_directive_that_they_do_not_know() {
    let mut pair = Pair::found(SuiteSet::ALL).await;
    for _ in 0..3 {
        assert_eq!(pair.obey(), 0);
        let (honest, copy) = pair.beat().await;
        for verdict in [honest, copy] {
            assert_eq!((verdict.asks, verdict.directive), (Factors::NONE, None));
            assert_eq!(verdict.legitimacy, Legitimacy::Suspect);
        }
        pair.wait(3_600_000);
    }
}

#[tokio::test]
async fn a_replayed_challenge_response_is_no_proof_and_gives_no_session() {
    let mut pair = Pair::found(able()).await;
    pair.obey();
    pair.beat().await;
    let ticket = pair.terminal.hello(&pair.world).await;
    let prepared = pair.seal(HONEST, &ticket, None);
    let (index, Answer::Granted(grant)) = pair.terminal.ask_activation(&pair.world, &prepared).await else {
        panic!()
    };
    let name = pair.terminal.name();
    let thief = pair.world.ask(UpKind::Activation, "thief", &name, prepared.message.clone()).await;
    assert_ne!(
        thief.len(),
        protocol::envelope::Refusal::BYTES,
        "the same sealed answer, which only its owner opens"
    );
    pair.honest = pair.terminal.after_activation(&prepared, index, &grant);
    let (honest, copy) = pair.beat().await;
    assert_eq!((honest.asks, copy.asks), (Factors::NONE, asked()));
}

#[tokio::test]
async fn a_response_signed_before_the_challenge_proves_no_signature_under_a_new_ticket() {
    let mut pair = Pair::found(able()).await;
    let early = pair.terminal.hello(&pair.world).await;
    let kept = pair.seal(HONEST, &early, None);
    pair.obey();
    pair.beat().await;
    let fresh = pair.terminal.hello(&pair.world).await;
    let pre_shared = pair.terminal.seed.pre_shared_key();
    let renewed = kept.with_ticket(&pre_shared, pair.terminal.id, &fresh).unwrap();
    let (index, Answer::Granted(grant)) = pair.terminal.ask_activation(&pair.world, &renewed).await else {
        panic!()
    };
    pair.honest = pair.terminal.after_activation(&renewed, index, &grant);
    let (honest, _) = pair.beat().await;
    assert_eq!(honest.asks, [Factor::Signature].into_iter().collect());
}

#[tokio::test]
async fn a_sender_without_the_record_cannot_answer_a_challenge() {
    let mut pair = Pair::found(able()).await;
    pair.obey();
    pair.beat().await;
    let stranger = Terminal::burn(77);
    let ticket = pair.terminal.hello(&pair.world).await;
    let forged = Terminal { id: pair.terminal.id, ..stranger };
    let forged = forged.seal_activation(&pair.world, &ticket, &forged.activation_body(None)).message;
    let mut message = pair.seal(HONEST, &ticket, None).message;
    let half = message.len() / 2;
    let begin = forged.len() - (message.len() - half);
    message[half..].copy_from_slice(&forged[begin..]);
    for message in [forged, message] {
        let answer = pair.world.ask(UpKind::Activation, "stranger", &pair.terminal.name(), message).await;
        std::assert_matches!(reason(&answer), RejectionReason::NotAuthentic | RejectionReason::Malformed);
    }
    let (honest, copy) = pair.beat().await;
    assert_eq!((honest.asks, copy.asks), (asked(), asked()));
}
