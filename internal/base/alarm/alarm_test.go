package alarm

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// These are the keys of release 0.2.0, which silences refer to.
func TestReleasedKeys(t *testing.T) {
	about := About{Guest: "my vm/\x1b", UUID: "1b2c", VG: "vg", Volume: "vg/lv", Peer: "b", Name: "7"}
	for want, types := range map[string][]*Type{
		"host/a":                            {HostDown, HostFailing, HostWithoutLease, HostUnreachable},
		"status/a":                          {Undetermined},
		"storage/a":                         {Unlisted, Unusable, Stuck, NoVG, VGLost, RenewalFailed, Lockspaces},
		"backup/7":                          {BackupFailed, BackupOverdue, BackupSlow, BackupDamaged},
		"restart/my%20vm%2F%1B":             {RestartGivenUp, RestartUnsafe, RestartNoHost, RestartFailed},
		"apart/7":                           {Apart},
		"space/vg":                          {SpaceLow, SpaceFull},
		"metadata/vg":                       {MetadataLow, MetadataFull},
		"notify/7":                          {Undelivered},
		"pending/a/vg/lv":                   {Pending},
		"command/a/7":                       {CommandStalled, CommandUnresolved},
		"settings/a":                        {Settings},
		"break-glass/a":                     {BreakGlass},
		"database/a":                        {Database},
		"locks/a":                           {Locks},
		"spool/a":                           {Spool},
		"starting/a":                        {Starting},
		"problem/a":                         {UnknownVG, Differing, DisksChange, MoreUnresolved},
		"problem/a/LUNs":                    {LUN},
		"problem/a/backup-policies":         {Policies},
		"problem/a/extension-1b2c-7":        {NoSpace, LowSpace},
		"problem/a/guest-my-vm%2F%1B":       {Unadopted, Unprotected},
		"problem/a/guests":                  {Unobserved},
		"problem/a/host-names":              {HostNames},
		"problem/a/job-1b2c-vg%2Flv":        {UnsafeJob},
		"problem/a/layers-of-1b2c":          {Layers},
		"problem/a/membership":              {Removed},
		"problem/a/notice-for-guest-1b2c":   {MissedNotice},
		"problem/a/pvmove":                  {ManualMove},
		"problem/a/records-of-vg":           {Records},
		"problem/a/registered-guest-1b2c":   {Unreconciled, RecordLost, Conflict},
		"problem/a/restore-vg%2Flv":         {RestoreFailed, RestoreIdle},
		"problem/a/split-brain-1b2c-b":      {SplitBrain, ResumedSource, MaybeTwice},
		"problem/a/stale-source-1b2c":       {StaleSource, DestinationUnknown, PausedTwice, MayHaveRun, PostCopyFailed, DestinationFailed},
		"problem/a/status-files":            {StatusFile},
		"problem/a/unregistered-guest-1b2c": {StaleCopy},
	} {
		for _, declared := range types {
			a := declared.Raise(about).On("a")
			assert.Contains(t, append(a.FormerKeys, a.Key), want, declared.Cause)
		}
	}
}

func TestNamesStayText(t *testing.T) {
	a := Paused.Raise(About{Guest: "{host}\n%s", Detail: "an I/O error"}).On("a")
	assert.Equal(t, "guest/%7Bhost%7D%0A%25s", a.Key)
	assert.Regexp(t, `^guest \{host\}.+%s is paused by an error: an I/O error; correct the cause.* \$'\{host\}\\x0a%s''$`, Text(a))
	assert.Nil(t, Paused.If(nil, About{}))
}

func TestAConditionIsOneAlarm(t *testing.T) {
	conflict := Conflict.Raise(About{Guest: "vm1", UUID: "1b2c"})
	all := MergeByKey([]api.Alarm{
		conflict.On("a"), conflict.On("b"), conflict.On("c"),
		SpaceLow.Raise(About{VG: "vg", Detail: "1 GiB free"}).On("a"), SpaceFull.Raise(About{VG: "vg", Detail: "0 B free"}).On("b"),
	})
	require.Len(t, all, 2)
	assert.Equal(t, "volume group vg is full", all[0].Title)
	assert.Equal(t, map[string][]string{"space-full": {"vg"}, "space-low": {"vg"}}, all[0].Causes)
	assert.Equal(t, "definition/vm1", all[1].Key)
	assert.Equal(t, []string{"a", "b", "c"}, all[1].Hosts)
	assert.Len(t, all[1].FormerKeys, 3)
}

func TestAFaultThatIsListedRaisesNoSecondAlarm(t *testing.T) {
	s := api.Status{Host: "a", Ready: true, Lockd: "ok", Database: "disk is full"}
	assert.Len(t, OfFields(s), 1)
	AddProblems(&s, Database.Raise(About{Detail: "disk is full"}).On("a"))
	assert.Empty(t, OfFields(s))
}

// The table of the reference is generated from the declarations.
func TestReference(t *testing.T) {
	const path, head = "../../../docs/reference/alarms.md", "| Key | Causes |\n|---|---|\n"
	names := About{Host: "HOST", Guest: "GUEST", UUID: "UUID", VG: "VG", Volume: "VG/LV", Peer: "PEER", Name: "NAME", Objects: []string{"..."}}
	causes := map[string][]string{}
	for _, declared := range Types() {
		a := declared.Raise(names).On("HOST")
		assert.NotContains(t, a.Key+Text(a), "{", "unknown placeholder")
		cause := fmt.Sprintf("`%s`", declared.Cause)
		if a.Severity == api.SeverityCritical {
			cause = "**" + cause + "**"
		}
		causes[a.Key] = append(causes[a.Key], cause)
	}
	var rows []string
	for _, key := range slices.Sorted(maps.Keys(causes)) {
		slices.Sort(causes[key])
		rows = append(rows, fmt.Sprintf("| `%s` | %s |\n", key, strings.Join(slices.Compact(causes[key]), ", ")))
	}
	have, err := os.ReadFile(path)
	require.NoError(t, err)
	table := regexp.MustCompile(regexp.QuoteMeta(head) + `(?:\|.*\n)*`)
	require.Regexp(t, table, string(have))
	want := table.ReplaceAllLiteralString(string(have), head+strings.Join(rows, ""))
	if os.Getenv("UPDATE") != "" {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
		return
	}
	assert.Equal(t, want, string(have), "run make docs")
}

func TestAlarmHasTheRemediesThatItShows(t *testing.T) {
	show := api.Advise("virtlvm lock show %s", "vg/my lv")
	stop := api.Advise("virtlvm guest stop %s", "web")
	about := About{VG: "vg", Volume: "vg/my lv"}
	declared := Pending.Raise(about).On("a")
	assert.Equal(t, []api.Remedy{show}, declared.Remedies)

	failed := Pending.If(api.Errorf(api.KindInUse, "run %s", stop), about).On("a")
	assert.Equal(t, []api.Remedy{stop, show}, failed.Remedies)
	assert.Equal(t, []api.Remedy{show, stop}, MergeByKey([]api.Alarm{declared, failed})[0].Remedies)

	about.Detail = "QEMU says: run " + stop.String()
	about.Remedy = "wait"
	assert.Empty(t, Pending.Raise(about).On("a").Remedies, "one is replaced, and the other is foreign text")
}
