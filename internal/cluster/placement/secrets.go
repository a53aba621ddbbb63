package placement

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record/registration"
)

// newSalt returns the challenge of a survey. The previews of a batch share it, as they share their answers.
func newSalt(ctx context.Context) string {
	type key struct{}
	salt, _ := view.ReadInBatch(ctx, key{}, func() (string, error) { return rand.Text(), nil }) //nolint:errcheck // there is none
	return salt
}

// answering adds the proofs of the guests' secrets to the verdicts of this host.
func answering(salt string, fits []Fit) []Fit {
	for i := range fits {
		fits[i].Proofs = fits[i].fingerprints.Proofs(salt)
	}
	return fits
}

// CompareSecrets rules out the hosts on which a secret of a guest differs from that of the host which has last run it.
// It notes in Fit.Doubt where that cannot be determined.
func (s Survey) CompareSecrets(guest int, last registration.Run) {
	if mayHaveFailedToStart(last) { // perhaps because of a wrong secret
		return
	}

	lastHost := last.Host.Name
	var right map[string][]byte
	if c := s.Host(lastHost); c != nil {
		right = c.Fits[guest].Proofs
	}
	for _, c := range s {
		fit := &c.Fits[guest]
		if c.Host == lastHost || len(fit.Problems) > 0 || len(fit.Proofs) == 0 {
			continue
		}
		for _, id := range slices.Sorted(maps.Keys(fit.Proofs)) {
			switch {
			case fit.Proofs[id] == nil || right[id] == nil:
				fit.Doubt = fmt.Sprintf("its secret %s cannot be compared with that of %s", id, lastHost)
			case !bytes.Equal(fit.Proofs[id], right[id]):
				problem := fmt.Sprintf("secret %s has another value than on %s; correct the wrong one with 'virsh secret-set-value'",
					id, lastHost)
				fit.Problems = append(slices.Clip(fit.Problems), problem)
			}
		}
	}
}

// mayHaveFailedToStart reports whether a run has ended without a sign that QEMU has opened the guest's disks. A command that cancels
// a restart records EndStopped over any other reason.
func mayHaveFailedToStart(run registration.Run) bool {
	afterRunning := []string{
		registration.EndShutdown, "destroyed", registration.EndSaved, registration.EndRebooting, registration.EndEvacuated,
		registration.EndPanicked, registration.EndWatchdog,
	}
	return !run.Open && !slices.Contains(afterRunning, run.End)
}
