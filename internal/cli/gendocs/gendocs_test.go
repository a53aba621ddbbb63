package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/cli"
)

func TestFilesInTheTreeAreCurrent(t *testing.T) {
	assert.NoError(t, run("../../../packaging", true))
}

func TestCheckNamesStaleFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "packaging")
	for _, name := range []string{manPage, reference} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
	}
	require.NoError(t, run(dir, false))
	require.NoError(t, run(dir, true))

	require.NoError(t, os.Truncate(filepath.Join(dir, reference), 10))
	err := run(dir, true)
	require.ErrorContains(t, err, "cli.md is out of date")
	assert.NotContains(t, err.Error(), manPage)
}

func TestSharedOptionsAreDescribedOnce(t *testing.T) {
	var m cli.Manual
	for i, text := range []string{"Rare", "Rare", "Rare", "Usual", "Usual", "Usual", "Usual"} {
		m.Commands = append(m.Commands, cli.Manual{Name: fmt.Sprint("volume v", i), Options: []cli.Option{{Names: []string{"--rate"}, Text: text}}})
	}
	for i := range 2 {
		m.Commands[i].Options = append(m.Commands[i].Options, cli.Option{Names: []string{"--pair"}, Text: "Twice"})
	}
	text, err := markdown(m, true)
	require.NoError(t, err)
	for want, n := range map[string]int{"Usual": 1, ": `--rate`\n": 4, "Rare": 3, "Twice": 2} {
		assert.Equal(t, n, strings.Count(string(text), want), want)
	}
}

func TestReferenceHasOneLineForEachCommand(t *testing.T) {
	text, err := markdown(cli.Manual{Commands: []cli.Manual{
		{Name: "volume move", Subject: "Storage", Summary: "Move a volume", Text: "Details"},
		{Name: "guest start", Subject: "Guests", Summary: "Start a guest"},
		{Name: "vg list", Subject: "Storage", Summary: "List volume groups"},
	}}, false)
	require.NoError(t, err)
	assert.Contains(t, string(text), "### Storage\n\n- `volume move`: Move a volume\n- `vg list`: List volume groups\n\n### Guests\n")
	assert.NotContains(t, string(text), "Details")
}

func TestManPage(t *testing.T) {
	text, err := markdown(cli.Manual{Commands: []cli.Manual{{
		Name: "volume move", Text: "Use --to-vg or `x --y`.\n\n.so is not a request",
		Options: []cli.Option{{Names: []string{"--to-vg"}, Placeholder: "VG", Text: "Destination"}},
	}}}, true)
	require.NoError(t, err)
	for _, want := range []string{
		".SH NAME\nvirtlvm \\- manage", ".SS virtlvm volume move\n", `Use \fB\-\-to\-vg\fR or \fBx \-\-y\fR`,
		"\n\\&.so is not", ".TP\n\\fB\\-\\-to\\-vg VG\\fR\nDestination",
	} {
		assert.Contains(t, string(roff(text)), want)
	}
}
