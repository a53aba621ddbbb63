package host

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestOnlyMobileGuestsAreSaidToMigrate(t *testing.T) {
	warnings := func(mobile []string, guests int) (all []string) {
		ctx := api.WithWarnings(t.Context(), func(w api.Warning) { all = append(all, w.Message) })
		warnOfNeedlessRestart(ctx, "kvm-a", mobile, guests)
		return all
	}

	assert.Equal(t, []string{"kvm-a is reachable, so without --restart its guests would migrate instead of rebooting"},
		warnings([]string{"db", "web"}, 2))
	assert.Equal(t, []string{"kvm-a is reachable, so without --restart these guests would migrate instead of rebooting: web"},
		warnings([]string{"web"}, 2))
	assert.Empty(t, warnings(nil, 1))
}
