//! Finds the command that currently restricts a terminal, and the case number under which support can look it
//! up.

use super::DeviceView;
use crate::apply::lookup::NumberedCase;
use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::state::bans::Ban;
use crate::state::command::Command;
use crate::state::flag::Flag;
use crate::state::handle::DeviceHandle;
use crate::vocabulary::LicenseState;
use crate::vocabulary::subject::FlagSubject;
use events::case_notice::{CaseNotice, reason};
use events::case_number::CaseNumber;
use events::ids::{Epoch, Slot, SourceId};
use events::vocabulary::challenge::abilities::SHOWS_WORDS;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::Legitimacy;

/// A command in force that restricts a terminal or suspends its license.
#[derive(Clone, Copy)]
pub(crate) struct CommandInForce<'a> {
    pub order: &'a Command,
    /// `None` if automation was not involved.
    pub case: Option<NumberedCase<'a>>,
}

impl WorkingState {
    /// A restricted terminal gets no license token either, so a restriction takes precedence over a license suspension.
    pub(crate) fn taken(&self, handle: DeviceHandle, epoch: Epoch) -> Option<CommandInForce<'_>> {
        let row = self.row(handle);
        let record = self.record(handle);
        let incidents = &record.incidents;
        let (legitimacy, bound_by) =
            match self.holder_of(handle, epoch).and_then(|at| incidents.dispute.holders.get(at)) {
                Some(holder) => (holder.row.legitimacy, holder.bound_by),
                None => (row.legitimacy, incidents.bound_by),
            };
        let order = match legitimacy {
            Legitimacy::Restricted | Legitimacy::Revoked => bound_by,
            Legitimacy::Provisioned | Legitimacy::Legitimate | Legitimacy::Suspect | Legitimacy::Retired => {
                self.license_held_by(handle)
            }
        };
        let order = self.operations.get(order?)?;
        Some(CommandInForce { order, case: self.case_of_order(order) })
    }

    /// The command with which automation suspended the device's license.
    fn license_held_by(&self, handle: DeviceHandle) -> Option<u32> {
        let record = self.record(handle);
        let license = self.licenses.get(record.license?)?;
        record.incidents.license_held_by.filter(|_| license.state == LicenseState::Suspended)
    }

    /// The case of a command. An operator's extension of an automated restriction continues the same case.
    fn case_of_order(&self, order: &Command) -> Option<NumberedCase<'_>> {
        match &order.cause {
            Cause::Flag(flag) => self.case_of_flag(*self.index.flags.get(flag)?),
            Cause::Operator { .. } => self.case_in_force(&FlagSubject::Device(order.device)),
        }
    }
}

impl<'a> DeviceView<'a> {
    pub(crate) fn taken(&self) -> Option<CommandInForce<'a>> {
        self.state.taken(self.handle, self.epoch())
    }

    /// The ban that blocks all messages of this device.
    #[must_use]
    pub fn ban(&self) -> Option<&'a Ban> {
        let bans = &self.state.bans;
        // Before its first message through the auth callout, the device has no source, or still has that of an earlier
        // connection.
        let at_gate = || bans.get(&SourceId::of_terminal(self.id()));
        // A heartbeat that was in flight at the auth callout may be logged after the ban.
        let counts = |ban: &&Ban| self.source().is_some_and(SourceId::is_gate) || ban.at >= self.last_heard();
        self.source().and_then(|source| bans.get(source)).or_else(|| at_gate().filter(counts))
    }

    /// The cases of the device's connection: all cases of its own connection at the auth callout, but for a shared
    /// connection only the case of the ban.
    pub(crate) fn cases_of_connection(&self) -> Vec<u32> {
        let own = self.source().filter(|source| source.at_gate().is_some());
        let own = own.and_then(|source| self.state.index.flags_of.get(&FlagSubject::Source(source.clone())));
        let own = own.into_iter().flatten().filter_map(|flag| self.state.index.reactions.cases.get(flag));
        own.copied().chain(self.ban().and_then(|ban| self.case_of_ban(ban)).map(|(at, _)| at)).collect()
    }

    pub(super) fn case_of_ban(&self, ban: &Ban) -> Option<NumberedCase<'a>> {
        match &ban.cause {
            Cause::Flag(flag) => self.state.case_of_flag(*self.state.index.flags.get(flag)?),
            Cause::Operator { .. } => None,
        }
    }
}

impl Projector {
    /// The notice that the terminal with this epoch displays while an automated restriction is in force.
    #[must_use]
    pub fn case_notice(&self, slot: Slot, epoch: Epoch) -> Option<CaseNotice> {
        let CommandInForce { order, case } = self.state.taken(self.state.handle(slot)?, epoch)?;
        let (at, case) = case?;
        let kind = self.state.flags.get(case.flag).and_then(Flag::shown_kind);
        Some(CaseNotice { case: CaseNumber::of(at), kind, until: order.directive.expires })
    }

    /// The reason text for that notice, if the terminal cannot derive it from the kind, and its agent can display text.
    #[must_use]
    pub fn case_words(&self, slot: Slot, epoch: Epoch) -> Option<String> {
        let handle = self.state.handle(slot)?;
        let flag = self.state.flags.get(self.state.taken(handle, epoch)?.case?.1.flag)?;
        let (_, session) = self.state.speaker(handle, epoch);
        let is_read = session.find(epoch)?.link().abilities & SHOWS_WORDS != 0;
        let is_known = flag.shown_kind().is_some_and(|kind| reason(kind) == flag.reason());
        (is_read && !is_known).then(|| flag.reason().to_owned())
    }
}
