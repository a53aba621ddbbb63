package statesync

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Other releases read these documents, whose fields are not named like those of the types.
func TestDocumentsKeepTheirFieldNames(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	runs := map[string]time.Time{"kvm-b": at}
	tags := []string{"tag"}
	const shared = `"later": {"kvm-b": "2026-01-02T03:04:05Z"}, "heeded": ["tag"], "vouched": true`

	noted, err := json.Marshal(stateNote{Version: 1, PossibleLaterRuns: runs, SeenStartTags: tags, DeclaredNewest: true})
	require.NoError(t, err)
	assert.JSONEq(t, `{"version": 1, `+shared+`}`, string(noted))

	hostCopy := stateCopy{Now: at, PossibleLaterRuns: runs, SeenStartTags: tags, DeclaredNewest: true}
	handed, err := json.Marshal(handover{Version: 1, UUID: "guest", Host: "kvm-a", Leases: map[string]int64{"lv": 2}, Copy: hostCopy})
	require.NoError(t, err)
	assert.JSONEq(t, `{"version": 1, "uuid": "guest", "host": "kvm-a", "leases": {"lv": 2},
		"offer": {"now": "2026-01-02T03:04:05Z", `+shared+`}}`, string(handed))
}
