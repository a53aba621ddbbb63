package signs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

func tree(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o600))
	}
	return root
}

func TestFigures(t *testing.T) {
	assert.Equal(t, api.HostFigures{}, Figures(t.TempDir()))
	assert.Equal(t, api.HostFigures{Load: new(1.5), Memory: 2 << 20, Available: new(int64(0)), MemoryPressure: new(41.25)},
		Figures(tree(t, map[string]string{
			"loadavg":         "1.50 0.20 0.10 1/200 999\n",
			"meminfo":         "MemTotal:    2048 kB\nMemFree: 4 kB\nMemAvailable:   0 kB\n",
			"pressure/memory": "some avg10=80.00 avg60=1.00 avg300=0.00 total=1\nfull avg10=41.25 avg60=1.00 avg300=0.00 total=1\n",
			"pressure/io":     "full avg10=nan",
		})))
}

func TestAFloodDisplacesOnlyItsOwnTopic(t *testing.T) {
	now := time.Now()
	lines := []api.HostLine{
		{Time: now.Add(-time.Hour), Source: Wdmd, Text: "test failed"},
		{Time: now, Source: Kernel, Text: "Out of memory: Killed process 9 (\x1b[2J\n\xff)" + strings.Repeat("é", 200)},
	}
	for i := range 100 {
		lines = append(lines, api.HostLine{Time: now, Source: Kernel, Text: fmt.Sprint("I/O error, dev sdb, sector ", i)})
	}
	kept := Latest(lines, now.Add(-Life))
	require.Len(t, kept, 1+perTopic)
	assert.Regexp(t, `^Out of memory: Killed process 9 \( \[2J .\)é+$`, kept[0].Text)
	assert.LessOrEqual(t, len(kept[0].Text), maxText)
	assert.Equal(t, lines[len(lines)-1], kept[perTopic])
}

const (
	previous       = "0123456789abcdef0123456789abcdef"
	previousDashed = "01234567-89ab-cdef-0123-456789abcdef"
)

func entry(at time.Time, fields string) string {
	return fmt.Sprintf(`{"__REALTIME_TIMESTAMP":"%d","_BOOT_ID":%q,%s}`+"\n", at.UnixMicro(), previous, fields)
}

func TestFollow(t *testing.T) {
	at := time.Unix(1_800_000_000, 0).UTC()
	output := entry(at, `"_TRANSPORT":"kernel","MESSAGE":[79,111,112,115,27]`) + "torn\n" +
		entry(at, `"_SYSTEMD_UNIT":"wdmd.service","MESSAGE":"test failed"`) +
		entry(at, `"_SYSTEMD_UNIT":"init.scope","MESSAGE":"sanlock.service: Failed"`) + entry(at, `"MESSAGE":null`)
	dir := tree(t, map[string]string{"output": output})
	require.NoError(t, os.WriteFile(dir+"/journalctl", []byte("#!/bin/sh\ncat "+dir+"/output\nexec sleep 600\n"), 0o700))

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var lines []api.HostLine
	err := Follow(ctx, run.NewExec(run.ExecOptions{Dirs: []string{dir}}).Follow, func(line api.HostLine) {
		if lines = append(lines, line); len(lines) == 3 {
			cancel()
		}
	})
	require.ErrorContains(t, err, "killed")
	assert.Equal(t, []api.HostLine{
		{Time: at, Source: Kernel, Text: "Oops\x1b"},
		{Time: at, Source: Wdmd, Text: "test failed"},
		{Time: at, Source: Systemd, Text: "sanlock.service: Failed"},
	}, lines)
}

// journal answers the three queries about the previous boot. Without a last entry, it has no such boot.
type journal struct{ last, errors, shutdown string }

func (j journal) Run(_ context.Context, cmd run.Cmd) (run.Result, error) {
	switch {
	case j.last == "":
		return run.Result{}, errors.New("no persistent journal was found")
	case slices.Contains(cmd.Args, "--boot=-1"):
		return run.Result{Stdout: []byte(j.last)}, nil
	case slices.Contains(cmd.Args, "UNIT=shutdown.target"):
		return run.Result{Stdout: []byte(j.shutdown)}, nil
	}
	return run.Result{Stdout: []byte(j.errors)}, nil
}

func TestTraces(t *testing.T) {
	now := time.Now().UTC().Truncate(time.Second)
	last := entry(now, `"MESSAGE":"x"`)
	const record = "Panic#1 Part1\n<0>[ 9.1] Kernel panic - not syncing: Fatal exception\n<0>[ 9.2] Kernel Offset\n"
	for name, tt := range map[string]struct {
		journal journal
		files   map[string]string
		want    api.BootFindings
	}{
		"nothing": {
			files: map[string]string{"sys/class/watchdog/watchdog0/bootstatus": "0\n", "sys/class/watchdog/watchdog0/options": "0x8180\n"},
			want:  api.BootFindings{Previous: "logged", Clean: api.Unknown, Watchdog: api.Unknown},
		},
		"shutdown": {
			journal: journal{last: last, shutdown: last},
			files:   map[string]string{"sys/class/watchdog/watchdog0/bootstatus": "0\n", "sys/class/watchdog/watchdog0/options": "0x81a0\n"},
			want:    api.BootFindings{Previous: previousDashed, Clean: api.Yes, Watchdog: api.No, LastEntry: now},
		},
		"reset long after a soft reboot": {
			journal: journal{
				last: last, errors: entry(now, `"_SYSTEMD_UNIT":"wdmd.service","MESSAGE":"test failed"`),
				shutdown: entry(now.Add(-time.Hour), `"MESSAGE":"x"`),
			},
			files: map[string]string{"sys/class/watchdog/watchdog1/bootstatus": "32\n"},
			want: api.BootFindings{
				Previous: previousDashed, Clean: api.No, Watchdog: api.Yes, LastEntry: now,
				Lines: []api.HostLine{{Time: now, Source: Wdmd, Text: "test failed"}},
			},
		},
		"panic": {
			files: map[string]string{"var/lib/systemd/pstore/1800000000/001/dmesg.txt": record},
			want: api.BootFindings{
				Previous: "logged", Clean: api.Unknown, Watchdog: api.Unknown, Panic: "Kernel panic - not syncing: Fatal exception",
			},
		},
		"panic of an earlier boot": {
			journal: journal{last: entry(now.Add(time.Hour), `"MESSAGE":"x"`)},
			files:   map[string]string{"sys/fs/pstore/dmesg-erst-1": record},
			want:    api.BootFindings{Previous: previousDashed, Clean: api.No, Watchdog: api.Unknown, LastEntry: now.Add(time.Hour)},
		},
	} {
		t.Run(name, func(t *testing.T) {
			root := tree(t, tt.files)
			tt.want.Boot = "this"
			traces := Traces{Runner: tt.journal, Root: root, Sys: root + "/sys", Boot: "this", Booted: now}
			assert.Equal(t, tt.want, traces.Find(t.Context(), "logged"))
		})
	}
}
