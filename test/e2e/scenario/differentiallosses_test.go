//go:build e2e

package scenario

import (
	"slices"
	"strings"
)

// diffLoss is a difference by which virtlvm prevents a loss.
type diffLoss struct {
	row     string // of docs/explanation/guarantees.md
	step    string // that virtlvm refuses
	message string // a part of the refusal
	// isAtStake reports whether the steps before the refusal have put data at risk.
	isAtStake func(before []diffStep) bool
}

// diffPreventedLosses returns the only differences that the suite accepts.
func diffPreventedLosses() []diffLoss {
	return []diffLoss{
		{"Saved memory", "restore", "saved", diffWrittenSinceSave},
		{"the guest stops during such a job while virtlvmd is down", "start", "guest resolve", diffStoppedWithoutDaemon},
	}
}

// preventedLoss returns the row that explains the last of the steps, or "".
func preventedLoss(steps []diffStep) string {
	last, before := steps[len(steps)-1], steps[:len(steps)-1]
	for _, loss := range diffPreventedLosses() {
		isRefusal := last.name == loss.step && last.outcome == diffFailed && strings.Contains(last.output, loss.message)
		if isRefusal && loss.isAtStake(before) {
			return loss.row
		}
	}
	return ""
}

// diffWrittenSinceSave reports whether the guest has run, or its disks have changed, since its last save to a file.
func diffWrittenSinceSave(before []diffStep) bool {
	for _, step := range slices.Backward(before) {
		if step.outcome != diffSucceeded || slices.Contains(diffHostFaultNames(), step.name) {
			continue
		}
		return step.name != "save"
	}
	return false
}

// diffStoppedWithoutDaemon reports whether the guest has stopped right after virtlvmd was killed, which may have missed a pivot.
func diffStoppedWithoutDaemon(before []diffStep) bool {
	for _, step := range slices.Backward(before) {
		if !step.after.isOff() {
			return step.name == "kill_daemon"
		}
	}
	return false
}
