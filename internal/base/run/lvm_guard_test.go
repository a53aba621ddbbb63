package run

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func commandOf(line string) Cmd {
	argv := strings.Fields(line)
	return Cmd{Name: argv[0], Args: argv[1:]}
}

func TestOnlyWritesThatLVMPermitsAreGuarded(t *testing.T) {
	missing := Result{Stderr: []byte("  WARNING: VG vg is missing PV nAwslu-6e4D (last written to /dev/sdb).\n")}
	for line, selection := range map[string]string{
		"lvchange --addtag a --deltag b vg/lv":  allPVsPresent,
		"lvchange --permission r vg/lv":         allPVsPresent,
		"vgchange --addtag a vg":                allPVsPresent,
		"lvm vgchange --setautoactivation n vg": allPVsPresent,
		"vgremove vg":                           allPVsPresent,
		"lvremove -y vg/lv":                     allPVsPresent,
		"lvremove -y -S vg_seqno=7 vg/lv":       allPVsPresent + "&&(vg_seqno=7)",
		"lvchange -aey vg/lv":                   "",
		"lvchange -an vg/lv":                    "",
		"lvchange --refresh vg/lv":              "",
		"vgchange --lockstart vg":               "",
		"vgchange --lockstop vg":                "",
		"lvs vg":                                "",
	} {
		cmd := commandOf(line)
		if selection == "" {
			assert.NotContains(t, cmd.ImpliedArgs(), "--select", line)
			assert.NoError(t, cmd.CheckGuard(missing), line)
			continue
		}
		assert.Equal(t, []string{"--select", selection}, cmd.ImpliedArgs()[:2], line)
		assert.Equal(t, &IncompleteVGError{VG: "vg"}, cmd.CheckGuard(missing), line)
	}
}

func TestGuardIgnoresAnUnusedPVThatHasReturned(t *testing.T) {
	cmd := commandOf("lvchange --addtag a vg/lv")
	assert.NoError(t, cmd.CheckGuard(Result{Stderr: []byte("  WARNING: VG vg was previously updated while PV /dev/sdb was missing.\n" +
		"  WARNING: VG vg has unused reappeared PV /dev/sdb nAwslu-6e4D.\n")}))
	assert.Error(t, cmd.CheckGuard(Result{Stderr: []byte("  WARNING: VG vg was missing PV /dev/sdb nAwslu-6e4D.\n")}))
}

func TestBrief(t *testing.T) {
	fields := strings.Repeat("lv_name,", 20)
	for line, want := range map[string]string{
		"lvchange -aey vg/lv":                  "lvchange -aey vg/lv",
		"lvs -o " + fields + " vg":             "lvs ... vg",
		"vgs --reportformat json -o " + fields: "vgs",
		"lvs -o " + fields + " vg --all":       "lvs",
	} {
		assert.Equal(t, want, Brief(strings.Fields(line)))
	}
}
