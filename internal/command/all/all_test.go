package all

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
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
