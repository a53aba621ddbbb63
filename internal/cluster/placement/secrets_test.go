package placement

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/cluster/record/registration"
)

func TestOnlyAHostThatHasRunTheGuestVouchesForItsSecret(t *testing.T) {
	last := registration.Host{Name: "kvm-a"}
	for name, c := range map[string]struct {
		run        registration.Run
		isRuledOut bool
	}{
		"running":           {registration.Run{Host: last, Open: true}, true},
		"shut down":         {registration.Run{Host: last, End: registration.EndShutdown}, true},
		"failed start":      {registration.Run{Host: last, End: "failed"}, false},
		"cancelled restart": {registration.Run{Host: last, End: registration.EndStopped}, false},
	} {
		survey := Survey{
			{Host: "kvm-a", Fits: []Fit{{Proofs: map[string][]byte{"key": {1}}}}},
			{Host: "kvm-b", Fits: []Fit{{Proofs: map[string][]byte{"key": {2}}}}},
		}
		survey.CompareSecrets(0, c.run)
		assert.Empty(t, survey[0].Fits[0].Problems, name)
		assert.Equal(t, c.isRuledOut, len(survey[1].Fits[0].Problems) > 0, name)
	}
}
