//! `tamper`: a boot check ended `Restricted`. The report is authentic only under a key that every firmware of the lot
//! knows, so it raises flags on record, lot and NATS user, never on the device (protocol.md rule 25).

use crate::apply::step::Step;
use crate::rules::signal::{Detail, Signal, SignalKind};
use crate::vocabulary::subject::FlagSubject;
use events::vocabulary::TamperReported;
use events::vocabulary::shared::FlagKind;

pub(crate) fn reported(step: &mut Step<'_>, event: &TamperReported) {
    // Unknown records can be invented, so they must not grow the state.
    let known = step.state.handle_of_record(&event.record).is_some();
    let record = known.then_some(FlagSubject::Record(event.record));
    let signal = Signal::of_source(SignalKind::Tampered, event.source.clone(), 1);
    let signal = Signal { lot: Some(event.lot), record: known.then_some(event.record), ..signal };
    step.signal(signal.with(Detail::Tamper(event.reason)));
    let others = [FlagSubject::Lot(event.lot), FlagSubject::Source(event.source.clone())];
    for subject in record.into_iter().chain(others) {
        step.raise(FlagKind::Tamper, subject, &[step.index], 1);
    }
}
