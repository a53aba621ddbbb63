package main

import (
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// plannedGrant returns the plan for a new grant whose configuration omits max_snapshots.
func plannedGrant(t *testing.T, c *cluster, tag, role string) *grant {
	config := grant{Group: types.StringValue("red"), Tag: types.StringValue(tag), Role: types.StringValue(role)}
	ch := change[grant]{next: new(config), config: config, complete: true}
	require.NoError(t, grants{}.planCreate(t.Context(), c, ch))
	return ch.next
}

func TestGrantIsCreatedImportedAndRevoked(t *testing.T) {
	existing := api.Grant{Group: "red", Tag: "team:red", Role: api.RoleOperator, MaxSnapshots: 7}
	c, submitted := recordingCluster(t, map[string]any{api.RouteGrants: []api.Grant{existing}})

	require.NoError(t, grants{}.create(t.Context(), c, plannedGrant(t, c, "web", api.RoleOperator)))
	require.NoError(t, grants{}.create(t.Context(), c, plannedGrant(t, c, "sql", api.RoleConsole)))
	require.ErrorContains(t, grants{}.create(t.Context(), c, plannedGrant(t, c, "team:red", api.RoleConsole)), "already exists; import it")

	imported := grant{ID: types.StringValue("red:team:red")}
	require.NoError(t, grants{}.read(t.Context(), c, &imported))
	assert.Equal(t, existing, imported.api())
	require.NoError(t, grants{}.delete(t.Context(), c, imported))
	assert.Equal(t, []string{
		`access.grant {"group":"red","tag":"web","role":"operator","max_snapshots":3}`,
		`access.grant {"group":"red","tag":"sql","role":"console","max_snapshots":0}`,
		`access.revoke {"group":"red","tag":"team:red"}`,
	}, submitted())
}

func TestOnlyAListingShowsThatAGrantIsGone(t *testing.T) {
	read := func(id string, answer any) error {
		c := clusterOf(t, t.TempDir(), daemon(t, map[string]any{api.RouteGrants: answer}))
		return grants{}.read(t.Context(), c, &grant{ID: types.StringValue(id)})
	}
	require.ErrorIs(t, read("red:web", []api.Grant{{Group: "red", Tag: "sql"}}), errGone)
	require.ErrorContains(t, read("red:web", api.NewError(api.KindUnknown, "the record is unreadable")), "unreadable")
	require.ErrorContains(t, read("red", []api.Grant{}), "GROUP:TAG")
}
