package check

import (
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/status"
)

// isOdd: reports whether a volume's lock, device and holds are inconsistent. This is briefly normal
// during activation and deactivation.
func isOdd(v status.VolumeCondition) bool {
	return v.Actual.Active != (v.Actual.Lock != model.ModeOff) || v.Actual.Active && !v.Held
}

func odd(all []status.Condition) bool {
	for _, c := range all {
		for _, v := range c.Volumes {
			if c.Managed && isOdd(v) {
				return true
			}
		}
	}
	return false
}

// settled returns the second observation, using the first for volumes that became inconsistent in
// between.
func settled(first, second []status.Condition) []status.Condition {
	before := map[model.VolumeID]status.VolumeCondition{}
	for _, c := range first {
		for _, v := range c.Volumes {
			before[v.ID] = v
		}
	}
	for _, c := range second {
		for i, v := range c.Volumes {
			if was, ok := before[v.ID]; ok && isOdd(v) && !isOdd(was) {
				c.Volumes[i].Actual, c.Volumes[i].Held = was.Actual, was.Held
			}
		}
	}
	return second
}
