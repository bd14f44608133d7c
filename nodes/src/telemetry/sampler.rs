//! Decides which traces are exported. If a sender marked its message as sampled, the configured ratio still decides,
//! by the trace's id, so that all nodes decide alike.

use opentelemetry::trace::{Link, SpanKind, TraceContextExt, TraceId};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::{Sampler, SamplingResult, ShouldSample};

#[derive(Clone, Debug)]
pub(super) struct RatioSampler(pub f64);

impl ShouldSample for RatioSampler {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        let sampler = match parent.map(|parent| parent.span().span_context().clone()) {
            Some(parent) if parent.is_valid() && !parent.is_sampled() => Sampler::AlwaysOff,
            // Spans of a trace that this node began follow its first decision.
            Some(parent) if parent.is_valid() && !parent.is_remote() => Sampler::AlwaysOn,
            Some(_) | None => Sampler::TraceIdRatioBased(self.0),
        };
        let mut result = sampler.should_sample(None, trace, name, kind, attributes, links);
        if let Some(parent) = parent {
            result.trace_state = parent.span().span_context().trace_state().clone();
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry::trace::{SpanContext, SpanId, TraceFlags, TraceState};
    use opentelemetry_sdk::trace::SamplingDecision;

    /// How many of a thousand traces with such a parent are exported.
    fn told(ratio: f64, parent: Option<(TraceFlags, bool)>) -> usize {
        let sampler = RatioSampler(ratio);
        let is_told = |n: &u128| {
            let trace = TraceId::from((n + 1) * (u128::MAX / 1_001));
            let parent = parent.map(|(flags, remote)| {
                let span = SpanContext::new(trace, SpanId::from(7), flags, remote, TraceState::NONE);
                Context::new().with_remote_span_context(span)
            });
            let result = sampler.should_sample(parent.as_ref(), trace, "x", &SpanKind::Server, &[], &[]);
            result.decision == SamplingDecision::RecordAndSample
        };
        (0..1_000).filter(is_told).count()
    }

    #[test]
    fn the_sampling_ratio_applies_to_traces_that_senders_marked_as_sampled() {
        assert_eq!(told(0.0, Some((TraceFlags::SAMPLED, true))), 0);
        assert_eq!(told(1.0, Some((TraceFlags::SAMPLED, true))), 1_000);
        let some = told(0.25, Some((TraceFlags::SAMPLED, true)));
        assert!((200..300).contains(&some), "{some}");
    }

    #[test]
    fn unsampled_traces_are_not_exported_and_own_traces_continue() {
        assert_eq!(told(1.0, Some((TraceFlags::NOT_SAMPLED, true))), 0);
        assert_eq!(told(0.0, Some((TraceFlags::SAMPLED, false))), 1_000);
        assert_eq!(told(1.0, None), 1_000);
    }
}
