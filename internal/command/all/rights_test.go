package all

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

func TestEveryTypeHasStatedRights(t *testing.T) {
	require.ElementsMatch(t, slices.Collect(maps.Keys(All(deps.Deps{}))), slices.Collect(maps.Keys(rights())))
}

func TestRightsAreEnforced(t *testing.T) {
	for name, kind := range All(deps.Deps{}) {
		for _, root := range []bool{false, true} {
			want := api.KindBadRequest
			if !root && rights()[name] != "" {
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
	for name, action := range rights() {
		stated[name] = action != ""
	}
	require.Equal(t, stated, documented)
}
