package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Each spelling must send the same request and print the same output as the canonical one.
func TestEquivalentSpellings(t *testing.T) {
	f := newFakeCluster(t)
	t.Chdir("/")
	byID := "/dev/disk/by-id/dm-uuid-" + model.VolumeID{VG: vgUUID, LV: lvUUID}.DMUUID()
	for canonical, others := range map[string][]string{
		"guest list":                    {"guests", "guest list --host qemu:///system --timeout 2min"},
		"volume list vg --local":        {"volumes vg", "volumes /dev/vg/"},
		"lock list vg --cluster":        {"locks /dev/vg --cluster"},
		"host list":                     {"hosts"},
		"host show kvm-a":               {"host show", "host show 1", "host show localhost"},
		"command list":                  {"commands"},
		"command show 7":                {"command 7"},
		"command cancel 7 --reason x":   {"command cancel 7 --why x"},
		"volume activate vg/a --shared": {"activate /dev/mapper/vg-a --shared"},
		"volume deactivate vg/a":        {"deactivate /dev/vg/a"},
		"volume show vg/my-disk":        {"volume show " + byID, "volume show " + lvUUID, "volume show vg-my--disk"},
		"guest show vm1":                {"guest show 3", "guest show " + vm1UUID},
		"guest handoff vm1":             {"guest handoff 3", "guest handoff " + strings.ToUpper(vm1UUID)},
		"hooks --guest web":             {"hooks --guest " + webUUID},
		"host fenced kvm-b":             {"host fenced KVM-B"},
		"lock where vg/a --on kvm-b":    {"lock where vg/a --on root@kvm-b"},

		"lock transfer --guest vm1 --to-host kvm-b": {"lock transfer --guest 3 --to 2"},
		"lock transfer vg/a vg/b --to-host kvm-b":   {"lock transfer --to kvm-b /dev/vg/a -- /dev/mapper/vg-b"},
		"guest migrate vm1 --to-host kvm-b --plan":  {"guest migrate vm1 kvm-b --plan", "guest migrate 3 KVM-B.example.com --plan"},

		"guest migrate vm1 --to-host kvm-b --uri qemu+tls://kvm-b/system --plan": {"guest migrate vm1 qemu+tls://kvm-b/system --plan"},
		"guest move vm1 --to-vg b --disk vg/a --to-format raw --plan":            {"guest move 3 --to-vg /dev/b --disk /dev/mapper/vg-a --format RAW --plan"},
		"guest attach web vg/a --host kvm-b --detach":                            {"guest attach 3 vg/a --host 2 --detach", "guest attach web vg/a --host KVM-B --detach"},
		"guest detach vm1 vg/my-disk --detach":                                   {"guest detach 3 --detach " + byID},
		"volume copy vg/a --to-volume vg/b --from-format raw --detach":           {"volume copy vg/a /dev/mapper/vg-b --format raw --detach"},
		"volume snapshot vg/a --to-volume vg/b --detach":                         {"volume snapshot vg/a --to /dev/vg/b --detach"},
		"volume snapshot vg/a --to-file /srv/b --detach":                         {"volume snapshot vg/a --to /srv/b --detach", "volume snapshot vg/a --to-file srv/b --detach"},
		"volume erase vg/a --bandwidth 1GiB/s --deadline 7d --detach":            {"volume erase vg/a --throttle 1024 --deadline 168h --detach"},
		"volume resize vg/a --size=-1GiB --shrink --detach":                      {"volume resize vg/a --size -1g --shrink --detach"},
	} {
		output, request := succeed(t, canonical), f.lastRequest()
		for _, other := range others {
			assert.Equal(t, output, succeed(t, other), other)
			assert.Equal(t, request, f.lastRequest(), other)
		}
	}
}

func TestRefusedInput(t *testing.T) {
	f := newFakeCluster(t)
	clone := model.VolumeID{VG: lvUUID, LV: lvUUID}.DMUUID()
	for command, want := range map[string]string{
		"volume delete data":                            "such as vg/data",
		"volume delete /dev/null":                       "invalid volume",
		"volume delete " + clone:                        "no managed volume",
		"volume delete vg/a --host":                     "--host requires a value",
		"volume create vg/a --size":                     "--size requires a value",
		"volume erase vg/a --bandwidth=":                "invalid rate",
		"volume resize vg/a --size 2GB --shrink":        "power of 1000",
		"volume copy vg/a vg/b --to-volume vg/c":        "specified twice",
		"volume snapshot vg/a --to-file /dev/vg/b":      "use --to-volume",
		"volume snapshot vg/a --to-file b --host kvm-b": "absolute path",
		"host show kvm-c":                               "known hosts: kvm-a kvm-b",
		"guest show 9":                                  "not found",
		"status --bogus":                                "unknown option",
		"bogus":                                         "unknown command",
	} {
		code, out := execute("--json " + command)
		var refusal api.Error
		require.NoError(t, json.Unmarshal([]byte(out), &refusal), out)
		assert.Contains(t, refusal.Message, want)
		assert.Equal(t, refusal.Kind.ExitCode(), code, command)
		assert.NotContains(t, f.lastRequest(), "POST", command)
	}
}

func TestGuestReferences(t *testing.T) {
	f := newFakeCluster(t)
	selects := func(reference, name string) {
		t.Helper()
		succeed(t, "guest detach "+reference+" vdb --detach")
		assert.Contains(t, f.lastRequest(), `"guest":"`+name+`"`)
	}
	selects("100", "100") // a name on another host takes precedence over a local ID
	assert.Contains(t, succeed(t, "guest show web"), "kvm-b (running, ID 3)")
	assert.Contains(t, succeed(t, "guest show 100"), "state:     shut off")
	assert.Regexp(t, "web +kvm-b +3 +running +"+webUUID, succeed(t, "guest list --all"))

	f.respond(api.RouteGuestDirectory, api.GuestDirectory{Host: "kvm-a", Unreachable: []string{"kvm-c"}, Guests: []api.GuestEntry{
		{Name: "vm1", UUID: vm1UUID, Host: "kvm-a", ID: 3}, {Name: "vm1", UUID: webUUID, Host: "kvm-b"},
	}})
	selects(vm1UUID, "vm1")
	_, out := execute("guest detach " + webUUID + " vdb")
	assert.Contains(t, out, "different guests are named vm1")
	selects("3", "vm1") // kvm-c is down
	f.respond(api.RouteHosts, []api.Host{{Name: "kvm-c", Daemon: &api.HostDaemon{}}})
	selects("3", "3") // kvm-c is up, but has not listed its guests
}

func TestHostOptionKeepsAddresses(t *testing.T) {
	newFakeCluster(t)
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "ssh"), []byte("#!/bin/sh\necho \"$*\" >\"$0.args\"; exit 255\n"), 0o755))
	t.Setenv("PATH", dir)
	code, out := execute("volume delete vg/a --host KVM-B.other.example")
	assert.Equal(t, api.ExitUnreachable, code)
	assert.Contains(t, out, "use --host kvm-b")
	sent, err := os.ReadFile(filepath.Join(dir, "ssh.args"))
	require.NoError(t, err)
	assert.Contains(t, string(sent), "-- KVM-B.other.example ")
}

func TestEveryCommandIsDocumented(t *testing.T) {
	overview := succeed(t, "help all")
	for _, m := range Describe().Commands {
		assert.Contains(t, overview, " "+m.Subject+":\n")
		assert.Contains(t, overview, helpIndent+m.Name+"  ")
		assert.Regexp(t, `^[A-Z].*[^.]$`, m.Summary)
		assert.Contains(t, m.Example, "virtlvm "+m.Name)
		help := succeed(t, "help "+m.Name)
		assert.Equal(t, help, succeed(t, m.Name+" -h"))
		assert.NotRegexp(t, `--(to|why|throttle)\s`, help)
		for _, option := range regexp.MustCompile(`--[a-z-]+`).FindAllString(m.Synopsis+" "+m.Example, -1) {
			assert.True(t, slices.ContainsFunc(append(Describe().Options, m.Options...), func(o Option) bool { return o.Names[0] == option }), "%s %s", m.Name, option)
		}
	}
}
