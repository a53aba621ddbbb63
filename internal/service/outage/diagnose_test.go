package outage

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/service/signs"
)

var began = time.Date(2027, 1, 9, 3, 0, 0, 0, time.UTC)

type change func(*api.HostOutage)

func lineAt(offset time.Duration, source, text string) api.HostLine {
	return api.HostLine{Time: began.Add(offset), Source: source, Text: text}
}

func logs(lines ...api.HostLine) change {
	return func(o *api.HostOutage) { o.Lines = append(o.Lines, lines...) }
}

func finds(found api.BootFindings) change {
	return func(o *api.HostOutage) {
		o.Found = &found
		o.Booted = began.Add(5 * time.Minute)
	}
}

func contact(how string) change { return func(o *api.HostOutage) { o.Contact = how } }

func figures(edit func(*api.HostFigures)) change {
	return func(o *api.HostOutage) { edit(&o.Figures[0]) }
}

func TestDiagnose(t *testing.T) {
	silent := func(o *api.HostOutage) { o.Type = api.LogHostSilent }
	clean := func(o *api.HostOutage) { o.Clean = true }
	outlived := func(o *api.HostOutage) { o.Outlived = true }
	noSigns := func(o *api.HostOutage) { o.Figures = nil }
	renewal := lineAt(20*time.Second, "sanlock", "2027-01-09 03:00:20 812 [901]: s1 renewal error -202 delta_length 10 last_success 781")
	reset := lineAt(80*time.Second, "wdmd",
		"test failed rem 50 now 862 ping 851 close 861 renewal 781 expire 861 client 640 sanlock_lvm_vg_san:3")
	device := lineAt(5*time.Second, "kernel", "I/O error, dev sdb, sector 2048 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 2")
	oom := lineAt(-30*time.Second, "kernel", "Out of memory: Killed process 812 (qemu-system-x86) total-vm:9000000kB")
	earlier := func(line api.HostLine) api.HostLine {
		line.Time = began.Add(-10 * time.Minute)
		return line
	}

	for name, tt := range map[string]struct {
		changes     []change
		cause, says string
	}{
		"power cut":            {nil, api.CauseSudden, "stopped together"},
		"power cut of all":     {[]change{noSigns, finds(api.BootFindings{Clean: api.No})}, api.CauseSudden, "its journal ends"},
		"old errors":           {[]change{logs(earlier(renewal), earlier(oom))}, api.CauseSudden, "no trouble"},
		"one failed disk":      {[]change{logs(device)}, api.CauseSudden, "stopped together"},
		"shutdown":             {[]change{clean, logs(oom)}, api.CauseShutdown, "released its leases"},
		"confirmed shutdown":   {[]change{clean, finds(api.BootFindings{Clean: api.Yes})}, api.CauseShutdown, "confirmed"},
		"storage, running":     {[]change{outlived, contact(api.ContactAnswers)}, api.CauseStorage, "it has lost its storage; it still answered"},
		"storage, gone":        {[]change{logs(renewal, device)}, api.CauseStorage, "probably reset"},
		"storage, reset":       {[]change{logs(renewal, reset)}, api.CauseStorage, "its watchdog has reset it after"},
		"storage and memory":   {[]change{logs(oom, renewal)}, api.CauseStorage, "could not renew"},
		"storage with network": {[]change{finds(api.BootFindings{Lines: []api.HostLine{renewal}})}, api.CauseStorage, "could not renew"},
		"killed processes":     {[]change{logs(oom)}, api.CauseMemory, "has killed"},
		"no memory": {
			[]change{figures(func(f *api.HostFigures) { *f.Available = 20 << 20 })}, api.CauseMemory, "only 20 of 65536 MiB",
		},
		"huge pages": {[]change{figures(func(f *api.HostFigures) { *f.Available = 1 << 30 })}, api.CauseSudden, "no trouble"},
		"thrashing":  {[]change{figures(func(f *api.HostFigures) { f.MemoryPressure = new(85.0) })}, api.CauseMemory, "85%"},
		"limit of a cgroup": {
			[]change{logs(lineAt(0, "kernel", "Memory cgroup out of memory: Killed process 9 (Out of memory)"))}, api.CauseSudden, "no trouble",
		},
		"panic on OOM": {[]change{finds(api.BootFindings{Panic: "Kernel panic - not syncing: Out of memory"})}, api.CauseMemory, "pstore"},
		"panic":        {[]change{finds(api.BootFindings{Panic: "Kernel panic - not syncing: Fatal exception"})}, api.CauseKernel, "pstore"},
		"panic of softdog": {
			[]change{logs(renewal), finds(api.BootFindings{Panic: "Kernel panic - not syncing: Software Watchdog Timer expired"})},
			api.CauseStorage, "could not renew",
		},
		"lockup":   {[]change{logs(lineAt(0, "kernel", "watchdog: BUG: soft lockup - CPU#1 stuck for 26s!"))}, api.CauseKernel, "lockup"},
		"watchdog": {[]change{finds(api.BootFindings{Watchdog: api.Yes, Clean: api.No})}, api.CauseWatchdog, "reports a reset"},
		"sanlock": {
			[]change{outlived, logs(lineAt(0, "systemd", "sanlock.service: Failed with result 'signal'."))}, api.CauseDaemon, "sanlock",
		},
		"network":               {[]change{silent, logs(oom)}, api.CauseNetwork, "nothing responds"},
		"daemon":                {[]change{silent, contact(api.ContactNoDaemon)}, api.CauseDaemon, "accepts SSH"},
		"daemon without memory": {[]change{silent, contact(api.ContactNoDaemon), logs(oom)}, api.CauseMemory, "has killed"},
		"wrong SSH key":         {[]change{silent, contact(api.ContactFailed)}, api.CauseUnknown, "without a clear reason"},
		"no signs":              {[]change{noSigns}, api.CauseUnknown, "no host has signs"},
		"old signs": {
			[]change{figures(func(f *api.HostFigures) { f.Time = began.Add(-time.Hour) })}, api.CauseUnknown, "no host has",
		},
		"not called yet":       {[]change{contact("")}, api.CauseUnknown, "unknown"},
		"running without both": {[]change{contact(api.ContactNoDaemon)}, api.CauseUnknown, "accepts SSH"},
		"no journal":           {[]change{noSigns, finds(api.BootFindings{Clean: api.Unknown})}, api.CauseUnknown, "no journal"},
	} {
		t.Run(name, func(t *testing.T) {
			o := api.HostOutage{
				Type: api.LogHostFailed, Began: began, LastAnswer: began, Noticed: began.Add(time.Minute), Contact: api.ContactNoRoute,
				Figures: []api.HostFigures{{Time: began, Memory: 64 << 30, Available: new(int64(30 << 30))}},
			}
			for _, apply := range tt.changes {
				apply(&o)
			}
			d := Diagnose(o)
			text := d.Summary + "; " + strings.Join(d.Evidence, "; ")
			assert.Equal(t, tt.cause, d.Cause, text)
			assert.Contains(t, text, tt.says)
			for _, line := range o.Lines {
				assert.NotContains(t, text, line.Text[:15], "a notification has the diagnosis")
			}
		})
	}
}

func TestAnEntryStaysSmall(t *testing.T) {
	o := api.HostOutage{Host: strings.Repeat("h", 63), Type: api.LogHostFailed, Began: began}
	share := 33.333333
	for i := range 3000 {
		o.Lines = append(o.Lines, lineAt(0, signs.Kernel, strings.Repeat("<", 200)))
		o.Guests = append(o.Guests, api.OutageGuest{Name: fmt.Sprint("guest", i), UUID: fmt.Sprintf("%036d", i)})
		o.Figures = append(o.Figures, api.HostFigures{
			Time: began.Add(time.Duration(i) * time.Minute), Load: &share, CPUPressure: &share, MemoryPressure: &share, IOPressure: &share,
		})
	}
	o.Found = &api.BootFindings{Lines: lastThatFit(o.Lines, maxLineBytes)}
	last := o.Figures[len(o.Figures)-1]

	o = completed(o)
	data, err := json.Marshal(entryOf(o))
	require.NoError(t, err)
	assert.Less(t, len(data), 16<<10)
	assert.Equal(t, last, o.Figures[len(o.Figures)-1])
	assert.False(t, differs(o, completed(o)), "it would be revised for ever")
}
