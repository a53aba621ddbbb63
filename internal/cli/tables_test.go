package cli

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cli/layout"
)

// typicalCell returns what a column usually has, in a healthy cluster with names such as web-prod and vg_san.
func typicalCell(file, heading string) string {
	for value, headings := range map[string][]string{
		layout.Empty:              {"PROBLEM", "NOTE", "NOTES", "JOB", "EXTRA", "WAITING SINCE", "LIMITED"},
		"yes":                     {"ID", "HA", "CPU", "CURRENT", "ACTIVE", "OPEN", "PATHS", "DISK", "IN SCOPE", "HELD", "STUCK"},
		"1.5G":                    {"MEM", "WAIT", "IOPS", "READ", "WRITE", "IN", "OUT", "list.go DISK", "list.go BACKUP"},
		"kvm-a":                   {"HOST", "USER", "BY", "FORMAT", "SEQNO", "SUBOP", "NEXT", "KNOWN", "audit.go RESULT"},
		"exclusive":               {"MODE", "WANTED", "ACTUAL"},
		"516.00 MiB":              {"SIZE", "FREE", "USED", "ALLOCATED", "MEMORY", "ASSIGNED", "COPY", "DISKS", "OTHER", "TOTAL"},
		"web,env=prod":            {"TAGS", "volume.go GUEST"},
		"backup.restore":          {"KIND", "audit.go COMMAND", "snapshot.go NAME", "PARENT", "ADDRESS"},
		"vg_san/web-prod-vda":     {"VOLUME", "SOURCE", "TARGETS", "DEVICE", "plan.go TO"},
		"a reason of a few words": {"DETAIL", "REASON", "CAUSE", "MESSAGE", "WHAT", "command_list.go RESULT"},
		"20270105T135537Z-7bffb6": {"BACKUP", "DESTINATION"},
		vm1UUID:                   {"UUID", "VG UUID", "LUN"},
		"2027-01-05 13:55:37": {
			"TIME", "CREATED", "VERIFIED", "LAST SUCCESS", "LAST VERIFIED", "LAST BOOTED", "NEXT RUN", "LATEST BACKUP", "RECEIVED", "AT",
			"FIRST SEEN", "LAST SENT", "SINCE", "LAST ATTEMPT", "WRITTEN",
		},
	} {
		if slices.Contains(headings, strings.TrimSpace(file+" "+heading)) {
			return value
		}
	}
	return ""
}

// The headings are read from the source, so that a new table is tested too.
func TestEveryTableFitsATerminal(t *testing.T) {
	headingsPattern := regexp.MustCompile(`"([A-Z][A-Z ?-]*(?:\|[A-Z][A-Z ?-]*)+)\|?"`)
	onlyVerboseOrPiped := []string{
		hostHeadings, "ID|CREATED|STATE|KIND|TARGETS|CAUSE|DURATION|EXIT|RESULT", "VOLUME|GUEST|DISK|TIER|TO|COPY|REASON",
	}
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	tables := 0
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, match := range headingsPattern.FindAllStringSubmatch(string(source), -1) {
			if slices.Contains(onlyVerboseOrPiped, match[1]) {
				continue
			}
			tables++
			headings := strings.Split(match[1], "|")
			row := collect(headings, func(heading string) string {
				heading = strings.TrimRight(heading, "?")
				assert.NotContains(t, []string{"TIER", "EX", "SH"}, heading, file)
				return cmp.Or(typicalCell(file, heading), typicalCell("", heading), "web-prod")
			})
			text := layout.Table(headings, [][]string{row}, 80)
			assert.Equal(t, 2, strings.Count(text, "\n"), "mark optional columns in %s:\n%s", file, text)
		}
	}
	assert.Greater(t, tables, 50)
}

func TestTerminalShowsNoInternalNames(t *testing.T) {
	f := newFakeCluster(t)
	volume := api.Volume{Name: "vg_san/web-prod-vda", Size: 516 << 20, VirtualSize: 20 << 30, Used: 300 << 20, Format: "qcow2"}
	volume.Purpose, volume.Guest, volume.Target = api.PurposeDisk, "web-prod", "vda"
	volume.Holders = []api.Holder{{Host: "kvm-a", Mode: "ex", State: "live"}}
	f.respond(api.RouteVolumes, []api.Volume{volume})
	f.respond(api.RouteCommandPlan, api.CommandPlan{Volumes: []api.PlannedVolume{{Volume: volume.Name, Tier: api.TierLightweight}}})

	for command, want := range map[string]string{
		"volume list":                      `vg_san/web-prod-vda +web-prod:vda .* kvm-a\r\n`,
		"volume list --verbose":            `kvm-a\(exclusive\)`,
		"guest move vm1 --to-vg vg --plan": "no copy",
	} {
		_, out := onTerminal(t, 80, command).wait()
		assert.Regexp(t, want, out)
		assert.NotRegexp(t, `\b(ex|sh|TIER|lightweight)\b`, out)
	}
	assert.Contains(t, succeed(t, "volume list"), "kvm-a(ex)", "programs read the same as before")
}

func TestHelpListsRepairCommandsApart(t *testing.T) {
	all := collect(Describe().Commands, func(m Manual) string { return m.Name })
	assert.Subset(t, all, repairCommands())
	for command, names := range map[string][2]string{"help all": {"host drain", "lock list"}, "help guest": {"guest stop", "guest resolve"}} {
		everyday, repair, _ := strings.Cut(succeed(t, command), subjectRepair)
		assert.Contains(t, everyday, helpIndent+names[0]+"  ")
		assert.NotContains(t, everyday, helpIndent+names[1]+"  ")
		assert.Contains(t, repair, helpIndent+names[1]+"  ")
	}
}
