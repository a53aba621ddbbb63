package platform

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestFaultsBySeries(t *testing.T) {
	// One letter for each fault: a race of discards, snapshots, a mirror, a limit.
	for release, want := range map[QEMU]string{
		0: "dsml", 7_002_022: "dl", 8_000_005: "dml", 9_002_004: "dsml",
		10_000_008: "dsml", 10_000_009: "dsl", 10_000_013: "sl", 10_000_015: "s", 10_000_016: "",
		10_001_004: "dsml", 10_001_005: "dsl", 10_002_003: "dsl", 10_002_004: "sl",
		11_000_001: "dsl", 11_000_005: "sl", 11_001_000: "sl", 11_001_003: "s", 11_001_004: "", 11_002_000: "", 12_000_000: "",
	} {
		got := ""
		for i, fault := range Faults() {
			if fault.Affects(release) {
				got += "dsml"[i : i+1]
			}
		}
		assert.Equal(t, want, got, "%s", release)
	}
}

func TestOnlyAnAnswerRulesOutARisk(t *testing.T) {
	fixed := HostQEMU{Host: "a", Release: 11_002_000}
	for name, c := range map[string]struct {
		other           HostQEMU
		known, possible DiscardRisk
	}{
		"fixed":             {HostQEMU{Release: 10_000_016}, NoRisk, NoRisk},
		"Debian 13":         {HostQEMU{Release: 10_000_013}, NoUnrefRisk, NoUnrefRisk},
		"Debian 12":         {HostQEMU{Release: 7_002_022}, UnmapRisk, UnmapRisk},
		"without a release": {HostQEMU{}, NoRisk, UnmapRisk},
		"silent and fixed":  {HostQEMU{Release: 11_002_000, Silent: true}, NoRisk, UnmapRisk},
		"silent and faulty": {HostQEMU{Release: 10_000_013, Silent: true}, NoUnrefRisk, UnmapRisk},
	} {
		all := HostQEMUs{fixed, c.other}
		assert.Equal(t, c.known, all.KnownRisk(), name)
		assert.Equal(t, c.possible, all.PossibleRisk(), name)
	}
	assert.Equal(t, UnmapRisk, HostQEMUs{}.PossibleRisk())
}

func TestManualHasTheTableOfFaults(t *testing.T) {
	settings := map[DiscardRisk]string{NoUnrefRisk: "`discard_no_unref`", UnmapRisk: "`discard='unmap'`"}
	table := "|---|---|---|---|\n"
	for _, f := range Faults() {
		since := ""
		if f.Since != 0 {
			since = f.Since.String()
		}
		var fixes []string
		for _, fix := range f.Fixes {
			fixes = append(fixes, fix.String())
		}
		row := fmt.Sprintf("| %s | %s | %s | %s |\n", f.Effect, since, strings.Join(fixes, ", "), settings[f.Risk])
		table += strings.ReplaceAll(row, "|  |", "| |")
	}
	page, err := os.ReadFile("../../../docs/reference/support.md")
	require.NoError(t, err)
	assert.Contains(t, string(page), table+"\n")
}
