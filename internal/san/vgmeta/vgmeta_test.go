package vgmeta

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run/runtest"
	"virtlvm/internal/san/lvm"
)

const pvUUID = "S0vJ5P-C9Nq-tDWC-nwKr-3A1E-z5GB-eep8l0"

// backup returns a file that LVM 2.03.31 has written.
func backup(t testing.TB) string {
	text, err := os.ReadFile("testdata/backup.vg")
	require.NoError(t, err)
	return string(text)
}

func TestParse(t *testing.T) {
	m, err := Parse(backup(t))
	require.NoError(t, err)
	assert.Equal(t, "vg_two", m.Name)
	assert.EqualValues(t, 7, m.Seqno)
	assert.Equal(t, "sanlock", m.LockType)
	assert.EqualValues(t, 1798949722, m.Written.Unix())
	assert.Regexp(t, `^vgs --reportformat .*vg_mda_free$`, m.Command)
	assert.Equal(t, []PV{{UUID: pvUUID, Hint: "/dev/ubdc", Start: 1 << 20, End: 1<<20 + 2047*4<<20}}, m.PVs)
	assert.Equal(t, LV{
		Name: "x", UUID: "dD1aZM-dJPI-qx4a-XIey-9kSR-KbN0-mFMqQV", Size: 8 << 20, Lease: 67 << 20, Areas: []Area{{pvUUID, 257 << 20, 8 << 20, 0}},
	}, m.LVs[0])
	assert.Equal(t, []string{"lvmlock"}, m.VolumesBefore(pvUUID, 257<<20))
	assert.Equal(t, []string{"x", "lvmlock"}, m.VolumesBefore(pvUUID, 257<<20+1))
}

func TestStripesAreFoundButNotLocated(t *testing.T) {
	m, err := Parse(strings.Replace(backup(t), `"pv0", 64`, `"pv0", 100, "pv0", 70`, 1))
	require.NoError(t, err)
	assert.Contains(t, m.VolumesBefore(pvUUID, 282<<20), "x")
	_, _, located := m.LVs[0].Locate(0)
	assert.False(t, located)
}

func TestRawTextKeepsEverything(t *testing.T) {
	tags := `tags = ["a#b", "` + strings.Repeat(`t", "`, 2000) + `"]`
	m, err := Parse(strings.Replace(backup(t), `tags = ["a", "b"]`, tags, 1))
	require.NoError(t, err)
	assert.Regexp(t, `^vg_two \{\nid = "[^"]{38}"\nseqno = 7\n`, m.Raw, "pvck relies on these lines")
	assert.Contains(t, m.Raw, "\n"+tags+"\n")
	assert.True(t, strings.HasSuffix(m.Raw, "\n\n"))

	again, err := Parse(m.Raw)
	require.NoError(t, err)
	assert.Equal(t, m, again)
}

func TestDamagedTextIsRefused(t *testing.T) {
	text := strings.TrimSpace(backup(t))
	for end := range len(text) {
		_, err := Parse(text[:end])
		require.Error(t, err, "%d bytes", end)
	}
	for old, replacement := range map[string]string{
		"vg_two {": "$(reboot) {", pvUUID: "x;reboot", "seqno = 7": "seqno = -7", "pe_start": "start", "extent_count = 2": "",
		"max_lv = 0": strings.Repeat("a {", 100), "max_pv": "\x00",
	} {
		_, err := Parse(strings.Replace(text, old, replacement, 1))
		assert.Error(t, err, old)
	}
}

func TestPruningKeepsTheNewestArchive(t *testing.T) {
	root := t.TempDir()
	begin := time.Now().Add(-time.Hour)
	names := []string{"vg", "vg_1", "vg_1_00001-5.vg"}
	for serial := range strings.FieldsSeq("99990 99991 99992 99993 99994 99995 99996 99997 99998 99999 100000 100001") {
		names = append(names, "vg_"+serial+"-5.vg")
	}
	for i, name := range names {
		require.NoError(t, os.WriteFile(root+"/"+name, nil, 0o600))
		require.NoError(t, os.Truncate(root+"/"+name, 100<<20))
		require.NoError(t, os.Chtimes(root+"/"+name, time.Time{}, begin.Add(time.Duration(i)*time.Second)))
	}
	require.NoError(t, lvm.PruneArchive(root, "vg"))
	require.NoFileExists(t, root+"/vg_99990-5.vg")

	runner := runtest.New(t)
	runner.ExpectLine("lvmconfig --typeconfig full backup/backup backup/backup_dir backup/archive_dir").
		Stdout("backup=1\nbackup_dir=\"/\"\narchive_dir=\"/\"\n")
	files, enabled, err := Host{Runner: runner, Root: root}.Files(t.Context())
	require.NoError(t, err)
	assert.True(t, enabled)
	assert.Equal(t, map[string]Files{
		"vg":   {Backup: root + "/vg", Archive: root + "/vg_100001-5.vg"},
		"vg_1": {Backup: root + "/vg_1", Archive: root + "/vg_1_00001-5.vg"},
	}, files)
}
