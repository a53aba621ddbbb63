package setuptest

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lease"
)

// Run implements run.Runner.
func (m *Machine) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return run.Result{}, err
	}
	stderr := m.Intercept(strings.Join(cmd.Argv(), " "))
	if stderr == "" {
		out, err := m.execute(context.WithoutCancel(ctx), cmd)
		if err == nil {
			return run.Result{Stdout: []byte(out)}, nil
		}
		stderr = err.Error()
	}
	return run.Result{ExitCode: 5, Stderr: []byte(stderr)}, &run.ExitError{Argv: cmd.Argv(), ExitCode: 5, Stderr: stderr}
}

func (m *Machine) execute(ctx context.Context, cmd run.Cmd) (string, error) {
	argv := cmd.Argv()
	last := argv[len(argv)-1]
	var out strings.Builder
	switch verb := argv[0] + " " + argv[1]; verb {
	case "systemctl show":
		for name, state := range m.Units {
			load := cmp.Or(map[string]string{"active": "loaded", "inactive": "loaded"}[state], state)
			fmt.Fprintf(&out, "Id=%s.service\nLoadState=%s\nActiveState=%s\nUnitFileState=enabled\nMainPID=7\n\n", name, load, state)
		}
	case "lvmconfig --typeconfig":
		for key, unset := range map[string]string{"host_id": "0", "use_lvmlockd": "0", "use_devicesfile": "0", "lvmlockctl_kill_command": `""`} {
			fmt.Fprintf(&out, "%s=%s\n", key, cmp.Or(m.setting(key), unset))
		}
		if types := m.deviceTypes(); types != "" {
			fmt.Fprintf(&out, "types=[%s]\n", types)
		}
	case "lvm devtypes":
		return "  drbd\n  sd\n", nil
	case "sanlock client":
		if m.Units["sanlock"] != "active" {
			return "", errors.New("connection refused")
		}
		fmt.Fprintf(&out, "daemon %s\n    use_watchdog=%d\n", m.SanlockName, map[bool]int{true: 1}[m.Watchdog])
		if m.Timing != (lease.Timing{}) {
			fmt.Fprintf(&out, "    io_timeout=%d\n    watchdog_fire_timeout=%d\n", m.Timing.IO, m.Timing.Watchdog)
		}
		for name, id := range m.Lockspaces {
			fmt.Fprintf(&out, "s %s:%d:/dev/mapper/leases:0\n", name, id)
		}
	case "sanlock direct":
		out.WriteString("offset lockspace resource timestamp own gen lver\n")
		g := m.group(strings.TrimSuffix(last, ":9437184:1048576")) // extent 2
		for _, s := range g.Slots {
			fmt.Fprintf(&out, "%08d lvm_%s %s %010d %04d 0001\n", 9437184+512*(s.ID-1), g.Name, s.Name, s.Timestamp, s.ID)
		}
	case "pvs --reportformat":
		return m.report(slices.Contains(argv, "--devicesfile"), cmp.Or(cmd.LVMSettings, m.deviceTypes()))
	case "lsblk --json":
		return marshal(map[string]any{"blockdevices": m.Devices})
	case "sh /usr/lib/virtlvm/remove-gate":
		return "", m.removeGate(ctx)
	case "timeout 120": // virsh
	case "getent ahosts":
		return m.Addresses[last], nil
	case "ufw show":
		return strings.Join(m.Changes, "\n"), nil
	case "wipefs --no-act":
		return m.Signatures, nil
	case "ssh-keygen -y":
		return m.Files()[strings.TrimPrefix(last, m.Root)], nil
	case "ssh -T":
		remote := m.cluster.Machines[argv[slices.Index(argv, "--")+1]]
		if remote == nil {
			return "", errors.New("permission denied (publickey)")
		}
		if last == "-D" {
			status, err := remote.execute(ctx, run.Cmd{Name: "sanlock", Args: []string{"client", "status", "-D"}})
			return "Welcome!\n" + status, err
		}
		if last != "true" {
			reply, err := remote.Exchange(ctx, last)
			return "Welcome!\n" + reply + "\nlogout\n", err
		}
	default:
		m.Changes = append(m.Changes, strings.Join(argv, " "))
		m.change(verb, last, argv)
	}
	return out.String(), nil
}

func (m *Machine) change(verb, last string, argv []string) {
	switch verb {
	case "systemctl enable", "systemctl restart":
		if verb == "systemctl restart" || m.Units[last] != "active" {
			m.start(last)
		}
	case "systemctl try-reload-or-restart":
		m.HookSeen = true
	case "systemctl daemon-reload":
	case "systemctl stop":
		for _, unit := range argv[2:] {
			m.Units[unit] = "inactive"
		}
	case "modprobe -r":
		require.NoError(m.t, os.RemoveAll(m.Root+"/sys/class/watchdog/watchdog0"))
	case "modprobe softdog":
		m.Write("/sys/class/watchdog/watchdog1/identity", "Software Watchdog\n")
	case "lvm vgcreate":
		m.cluster.Groups = append(m.cluster.Groups, &Group{Name: argv[len(argv)-2], PV: last, LockType: "sanlock", Autoactivation: !slices.Contains(argv, "n")})
		m.join(m.group(last))
	case "vgchange --lockstart":
		m.join(m.group(last))
	case "vgchange --setautoactivation":
		m.group(last).Autoactivation = false
	case "vgchange --deltag":
		m.group(last).Tags = slices.DeleteFunc(m.group(last).Tags, func(tag string) bool { return slices.Contains(argv, tag) })
	case "lvm lvmdevices":
		m.group(last).Unlisted = false
	case "ufw allow": // Changes has the rule
	case "ssh-keygen -q":
		m.Write(strings.TrimPrefix(last, m.Root), newKey())
	default:
		m.t.Errorf("unexpected command: %q", argv)
	}
}

func (m *Machine) start(unit string) {
	m.Units[unit] = "active"
	switch unit {
	case "libvirtd":
		m.RestartLibvirt()
		return
	case "virtlockd":
		m.gateRuns = m.LockDriver().Gate
		return
	case "virtlvmd":
		m.DaemonName = cmp.Or(m.setting("our_host_name"), m.Hostname)
		return
	}
	require.Empty(m.t, m.Lockspaces, "%s was restarted while locks were held", unit)
	if unit == "sanlock" {
		m.SanlockName = cmp.Or(m.setting("our_host_name"), GeneratedName)
		m.Watchdog = m.setting("use_watchdog") != "0" && !strings.Contains(m.Files()["/etc/default/sanlock"], "-w 0")
		if m.Timing != (lease.Timing{}) {
			m.Timing = lease.ConfiguredTiming(os.DirFS(m.Root))
		}
	}
}

func (m *Machine) join(g *Group) {
	id, err := strconv.Atoi(m.setting("host_id"))
	require.NoError(m.t, err)
	require.True(m.t, m.Watchdog && m.setting("use_lvmlockd") == "1" && m.Units["lvmlockd"] == "active" && !g.Unlisted, "joined before the host was configured")
	require.Contains(m.t, m.deviceTypes(), g.Driver, "joined before LVM knew the driver")
	m.Lockspaces["lvm_"+g.Name] = id
	g.Slots = append(slices.DeleteFunc(g.Slots, func(s lease.Slot) bool { return s.ID == id }), lease.Slot{ID: id, Name: m.SanlockName, Timestamp: 100})
}

// setting returns the last assignment of a key, in LVM's order of precedence.
func (m *Machine) setting(key string) (value string) {
	pattern := regexp.MustCompile(`(?m)^[^#\n]*\b` + key + ` = (".*"|\S+)`)
	for _, file := range []string{"sanlock/sanlock", "lvm/lvm", "lvm/lvmlocal", "lvm/lvm_tag"} {
		text, _ := os.ReadFile(m.Root + "/etc/" + file + ".conf") //nolint:errcheck // each file is optional
		for _, match := range pattern.FindAllStringSubmatch(string(text), -1) {
			value = match[1]
		}
	}
	return value
}

// deviceTypes returns the items of devices/types without spaces. LVM concatenates the lists of its files.
func (m *Machine) deviceTypes() string {
	var lists []string
	text := m.Files()["/etc/lvm/lvmlocal.conf"] + m.Files()["/etc/lvm/lvm.conf"]
	for _, match := range regexp.MustCompile(`types = \[(.*)\]`).FindAllStringSubmatch(text, -1) {
		lists = append(lists, strings.ReplaceAll(match[1], " ", ""))
	}
	return strings.Join(lists, ",")
}

func (m *Machine) group(nameOrPV string) *Group {
	i := slices.IndexFunc(m.cluster.Groups, func(g *Group) bool { return g.Name == nameOrPV || g.PV == nameOrPV })
	require.NotEqual(m.t, -1, i, "no volume group for %s", nameOrPV)
	return m.cluster.Groups[i]
}

// report lists each volume group with a lease volume whose first segment is not the first on the device.
func (m *Machine) report(allDevices bool, types string) (string, error) {
	rows := []map[string]string{{"pv_name": "/dev/unused", "vg_name": ""}}
	for _, g := range m.cluster.Groups {
		if (g.Unlisted && !allDevices) || !strings.Contains(types, g.Driver) {
			continue
		}
		for _, segment := range [][3]string{{"0", "vm1", "0"}, {"2", "[lvmlock]", "0"}, {"90", "[lvmlock]", "268435456"}} {
			rows = append(rows, map[string]string{
				"vg_name": g.Name, "vg_uuid": g.PV, "vg_lock_type": g.LockType, "vg_attr": "wz--ns", "vg_extent_size": "4194304", "vg_free": "0",
				"vg_autoactivation": map[bool]string{true: "enabled"}[g.Autoactivation], "vg_tags": strings.Join(g.Tags, ","),
				"pv_name": g.PV, "pe_start": "1048576", "pvseg_start": segment[0], "lv_name": segment[1], "seg_start": segment[2],
			})
		}
	}
	return marshal(map[string]any{"report": []any{map[string]any{"pv": rows}}})
}

func marshal(v any) (string, error) {
	data, err := json.Marshal(v)
	return string(data), err
}

func newKey() string { return "ssh-ed25519 AAAA" + rand.Text()[:24] }
