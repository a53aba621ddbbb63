package main

import (
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestImportedPolicyKeepsTheMeaningOfItsTags(t *testing.T) {
	for _, all := range []bool{false, true} {
		stored := api.BackupPolicy{Name: "nightly", Tags: []string{"prod", "sql"}, AllTags: all}
		c := clusterOf(t, t.TempDir(), daemon(t, map[string]any{api.RouteBackupPolicies: []api.BackupPolicy{stored}}))
		m := policy{ID: types.StringValue("nightly")}
		require.NoError(t, policies{}.read(t.Context(), c, &m))
		assert.Equal(t, all, m.args().AllTags)
		assert.Equal(t, !all, m.AllTags.IsNull(), "a configuration without all_tags has no change")
	}
}
