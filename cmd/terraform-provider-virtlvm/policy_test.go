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

func TestKeepDeletedKeepsItsSpellingAndCanBeRemoved(t *testing.T) {
	const twoWeeks = 14 * 24 * 3600
	for _, tc := range []struct {
		stored      int64
		prior, want types.String
	}{
		{twoWeeks, types.StringValue("2w"), types.StringValue("2w")},
		{twoWeeks, types.StringValue("90d"), types.StringValue("14d")},
		{twoWeeks, types.StringNull(), types.StringValue("14d")},
		{0, types.StringValue("2w"), types.StringNull()},
	} {
		stored := api.BackupPolicy{Name: "nightly", KeepDeleted: tc.stored}
		c := clusterOf(t, t.TempDir(), daemon(t, map[string]any{api.RouteBackupPolicies: []api.BackupPolicy{stored}}))
		m := policy{ID: types.StringValue("nightly"), KeepDeleted: tc.prior}
		require.NoError(t, policies{}.read(t.Context(), c, &m))
		assert.Equal(t, tc.want, m.KeepDeleted)
	}

	with := policy{KeepDeleted: types.StringValue("2w")}
	assert.Equal(t, new(int64(twoWeeks)), with.argsAfter(policy{}).KeepDeleted)
	assert.Equal(t, new(int64(0)), policy{}.argsAfter(with).KeepDeleted)
	assert.Nil(t, policy{}.argsAfter(policy{}).KeepDeleted, "release 0.6.0 refuses the argument")
}
