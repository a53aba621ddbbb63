package seed

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/limit/limittest"
)

func TestYAMLPastTheLimitIsRefusedCheaply(t *testing.T) {
	for _, text := range []string{"a: [" + strings.Repeat("0,\t", 80_000) + "*b]", "a:\r" + strings.Repeat("-\r", 100_000)} {
		limittest.Refuses(t, "30000 lines and list items", Content{UserData: "#cloud-config\n" + text}.Check)
	}
}

func TestAliasesAreNotExpanded(t *testing.T) {
	text := "#cloud-config\nx: &x [0]\n" + strings.Repeat("y: &y [*x, *x, *x]\nx: &x [*y, *y, *y]\n", 100)
	limittest.Linear(t, len(text), func() { require.NoError(t, Content{UserData: text}.Check()) })
}

func FuzzUserData(f *testing.F) {
	f.Add("users:\n  - name: a\n    groups: [b, *c]\nruncmd:\n  - |\n    echo\t1\n")
	f.Fuzz(func(t *testing.T, text string) { limittest.Linear(t, len(text), func() { _, _ = mapping(text) }) })
}
