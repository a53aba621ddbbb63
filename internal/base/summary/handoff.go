package summary

import (
	"cmp"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// LabelMigrations adds the display texts that are missing.
func LabelMigrations(all []api.Migration) {
	for i := range all {
		m := &all[i]
		m.Summary = cmp.Or(m.Summary, migrationSummary(*m))
		for _, side := range []*api.HandoffSide{&m.Source, &m.Destination} {
			side.Label = cmp.Or(side.Label, stepLabel(side.State))
			for j, step := range side.Steps {
				side.Steps[j].Label = cmp.Or(step.Label, stepLabel(step.Step))
			}
		}
	}
}

// stepLabel returns the display name of a step.
func stepLabel(step string) string {
	return cmp.Or(map[model.Step]string{
		model.StepAsked:       "requested",
		model.StepLent:        "shared",
		model.StepTaken:       "acquired",
		model.StepMoving:      "transferring",
		model.StepGone:        "stopped",
		model.StepNothingLent: "not shared",
		model.StepTakenBack:   "reverted",
		model.StepLeftOver:    "stale domain",
		api.HandoffUnderWay:   "in progress",
	}[model.Step(step)], step)
}

func switched(s api.HandoffStep) bool { return s.Step == string(model.StepSwitched) }

func migrated(s api.HandoffStep) bool { return s.Detail == model.GoneMigrated }

// migrationSummary describes the result of a migration. The destination's record takes precedence.
func migrationSummary(m api.Migration) string {
	source, destination := model.Step(m.Source.State), model.Step(m.Destination.State)
	switch {
	case m.Source.State == api.HandoffUnderWay || m.Destination.State == api.HandoffUnderWay:
		return "in progress"
	case destination == model.StepExclusive:
		return "completed"
	case source == model.StepExclusive:
		return "failed; the source holds the volumes exclusively again"
	case source == model.StepRefused || destination == model.StepRefused:
		return "refused; nothing was changed"
	case source == model.StepNothingLent || destination == model.StepNothingLent:
		return "only the definition was copied"
	case destination == model.StepReleased && slices.ContainsFunc(m.Destination.Steps, switched):
		return "completed; the guest has since stopped"
	case slices.ContainsFunc(m.Source.Steps, migrated):
		return "completed"
	case destination == model.StepReleased && source == model.StepReleased:
		return "ended; the guest has stopped on both hosts"
	case destination == model.StepReleased || destination == model.StepDenied:
		return "failed"
	}
	return "result unknown"
}
