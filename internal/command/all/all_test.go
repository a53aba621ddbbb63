package all

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

func TestRightsAreEnforced(t *testing.T) {
	kinds := All(deps.Deps{})
	require.Len(t, kinds, len(Types(deps.Deps{})), "a type is declared twice")
	for _, declared := range Types(deps.Deps{}) {
		name, kind := declared.Name, kinds[declared.Name]
		for _, root := range []bool{false, true} {
			want := api.KindBadRequest
			if !root && !declared.Access.Members {
				want = api.KindForbidden
			}
			_, err := kind.Plan(command.WithRoot(t.Context(), root), []byte("invalid"))
			assert.Equal(t, want, api.KindOf(err), name)
		}
	}
}

func TestSecurityPageStatesTheRights(t *testing.T) {
	page, err := os.ReadFile("../../../docs/explanation/security.md")
	require.NoError(t, err)
	documented, stated := map[string]bool{}, map[string]bool{}
	for _, row := range regexp.MustCompile(`(?m)^\| .(\w+)\.\*. \|(.*)\|(.*)\|$`).FindAllStringSubmatch(string(page), -1) {
		for column, cell := range row[2:] {
			for _, verb := range regexp.MustCompile(`[\w-]+`).FindAllString(cell, -1) {
				documented[row[1]+"."+verb] = column == 1
			}
		}
	}
	for _, declared := range Types(deps.Deps{}) {
		stated[declared.Name] = !declared.Access.Members
	}
	require.Equal(t, stated, documented)
}

func TestEachTypeDeclaresItsRecovery(t *testing.T) {
	declared := map[string]deps.Recovery{}
	for _, each := range Types(deps.Deps{}) {
		declared[each.Name] = each.Recovery
	}
	for name, r := range declared {
		acts := r.Intent != nil || r.Volume != nil || r.Chain != nil
		recovers := acts || len(r.As) > 0
		assert.NotEqual(t, recovers, r.Unneeded != "", "%s must declare either its recovery or why it needs none", name)
		assert.Equal(t, r.Interrupted == nil, r.Volume == nil, "%s must declare Interrupted and Volume together", name)

		var follow func(path ...string)
		follow = func(path ...string) {
			for _, other := range declared[path[len(path)-1]].As {
				require.Contains(t, declared, other, "%s relies on an unknown type", name)
				require.NotContains(t, path, other, "the recovery of %s is circular", name)
				follow(append(path, other)...)
			}
		}
		follow(name)
	}
}

// Released versions store these names in the guests' records.
func TestStoredIntentsHaveARecovery(t *testing.T) {
	var recovered []string
	for _, each := range Types(deps.Deps{}) {
		if each.Recovery.Intent != nil {
			recovered = append(recovered, each.Name)
		}
	}
	assert.Subset(t, recovered, []string{"volume.move", "backup.restore", "snapshot.create", "snapshot.revert", "snapshot.delete"})
}

func TestRequestsWaitForBriefTypes(t *testing.T) {
	var brief []string
	for name, kind := range All(deps.Deps{}) {
		if kind.(command.Briefer).IsBrief() {
			brief = append(brief, name)
		}
	}
	assert.ElementsMatch(t, brief, []string{
		api.KindGuestSet, api.KindGuestAttach, api.KindGuestDetach, api.KindGuestAddDisk, api.KindGuestRename,
		api.KindGuestRegister, api.KindGuestUnregister, api.KindGuestResolve, api.KindHAEnable, api.KindHADisable,
		api.KindSnapshotCreate, api.KindSnapshotRevert, api.KindVolumeResize, api.KindGuestPause,
		api.KindHASet, api.KindBackupPolicySet, api.KindBackupPolicyDelete, api.KindBackupExclude,
	})
}
