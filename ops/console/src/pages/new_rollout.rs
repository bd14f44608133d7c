//! The form that starts a rollout. The offer is signed beforehand, on the machine that has the update key.

use super::forms::Fields;
use crate::time_zone::zone;
use maud::{Html, html};
use nodes_api::DeviceGroup;
use ops_present::output::thousands;

pub(super) fn new_rollout(fields: Fields, groups: &[DeviceGroup]) -> Html {
    html! {
        details.panel.edit #start open[fields.is_refused()] {
            summary { "Start a rollout" }
            form method="post" action="/rollouts" enctype="multipart/form-data" {
                div.columns {
                    label { "Signed offer" input type="file" name="offer" required; small { "from " code { "muster rollout sign" } } }
                    label { "Public update key" input type="file" name="key" required; small { "the key that the devices trust" } }
                    label { "Phases" input name="phases" value=(fields.value("phases", "1%:24h, 10%:24h, 50%:24h, 100%:0h")) required maxlength="200"; small { "share of devices and duration of each phase" } }
                    @if !groups.is_empty() {
                        label { "Pilot group (first day)" select name="group" {
                            option value="" { "no group" }
                            @for group in groups { option value=(group.group) selected[fields.has("group", &group.group)] { (group.group) " (" (thousands(group.count)) " devices)" } }
                        } }
                    }
                    label { "Installation window" input name="window" value=(fields.value("window", "")) placeholder="any, or mon-fri 22:00-06:00" maxlength="600"; small { "in the device's local time" } }
                    label { "Required version" input name="requires" value=(fields.value("requires", "")) inputmode="numeric" placeholder="any" maxlength="10"; small { "the lowest firmware that may install it" } }
                    label { "Start" input name="start" value=(fields.value("start", "")) placeholder="now, or tomorrow 22:00" maxlength="40"; small { "in " (zone()) } }
                }
                (fields.reason())
                button { "Start" }
            }
        }
    }
}
