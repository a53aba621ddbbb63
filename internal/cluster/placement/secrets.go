package placement

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/base/view"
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
func (s Survey) CompareSecrets(guest int, lastHost string) {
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
				problem := fmt.Sprintf("secret %s has another value than on %s; correct it with 'virsh secret-set-value'", id, lastHost)
				fit.Problems = append(slices.Clip(fit.Problems), problem)
			}
		}
	}
}
