"""Single situations, and the service that each must give. STRIPE_CASE selects some by a part of their name."""

import os

import billed_time
import harness
import old_stories
import safeguards
import shared_licenses
import stage

if "STRIPE_MANY" not in os.environ:
    harness.use_fast_transport()
stage.play([case for module in (billed_time, safeguards, shared_licenses, old_stories) for name, case in vars(module).items() if name.startswith("test_")])
