package clients

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const uuid = "8f0e6b0a-0000-4000-8000-000000000001"

func TestCommandLines(t *testing.T) {
	for line, want := range map[string]string{
		"virsh|start|web": "start",
		"/usr/bin/virsh|-c|qemu:///system|start|--domain=" + uuid: "start",
		"virsh|snapshot-revert web s1; domstate web":              "start",
		"virsh|create|/tmp/new.xml":                               "start",
		"virsh|start|web2":                                        "",
		"virsh|console|web":                                       "",
		"virsh|snapshot-create-as|web|s1":                         "image",
		"virsh|attach-disk|web|/dev/vg/data|vdb":                  "image",
		"/usr/bin/python3|/usr/bin/virt-install|--name=web":       "start",
		"/usr/bin/python3|-s|/usr/bin/virt-install|--import":      "start",
		"/usr/bin/python3|/usr/bin/virt-install|-n|web2":          "",
		"python3|/usr/bin/virt-xml|web|--edit|--start":            "start",
		"python3|/usr/bin/virt-xml|web|--add-device|--update":     "image",
		"python3|/usr/bin/virt-xml|web|--edit":                    "",
		"virtlvm|guest|start|web":                                 "start",
		"virtlvm|guest|show|web":                                  "",
		"sh|-c|dd of=/dev/vg/web; virsh start web":                "",
		"guestfish|-d|web":                                        "",
		"":                                                        "",
	} {
		c := CommandLine(strings.Split(line, "|"))
		assert.Equal(t, want == "start", c.asksFor(Request{Guest: "web", UUID: uuid}), line)
		assert.Equal(t, want == "image", c.asksFor(Request{Guest: "web", UUID: uuid, Running: true}), line)
	}
}

func TestMadeBy(t *testing.T) {
	const libvirtd, self, program, child, stranger, network = 2, 3, 10, 11, 20, 0
	for name, tc := range map[string]struct {
		child, stranger string  // their command lines
		clients         [][]int // at each check; the last ones stay
		want            bool
		error           string
	}{
		"a stranger starts it":           {child: "sleep|1", stranger: "virsh|start|web", clients: [][]int{{stranger}}},
		"autostart":                      {child: "sleep|1", clients: [][]int{{}}},
		"virsh beside other clients":     {child: "virsh|start|web", clients: [][]int{{child, stranger, network}}, want: true},
		"a script is the only client":    {child: "python3|start.py", clients: [][]int{{child, self}}, want: true},
		"a stranger was only passing by": {child: "python3|start.py", clients: [][]int{{child, stranger}, {child, network}}, want: true},
		"the script was only passing by": {child: "python3|list.py", clients: [][]int{{child, stranger}, {stranger}}},
		"a script beside a stranger": {
			child: "virsh|event|--loop", stranger: "virt-manager", clients: [][]int{{child, stranger}},
			error: `"virt-manager" (pid 20) is connected to libvirt too`,
		},
		"a script beside a remote client": {child: "python3|start.py", clients: [][]int{{child, network}}, error: "another client"},
	} {
		t.Run(name, func(t *testing.T) {
			proc := t.TempDir()
			addProcess(t, proc, libvirtd, 1, "libvirtd")
			addProcess(t, proc, program, 1, "sh|-c|virsh start web")
			addProcess(t, proc, child, program, tc.child)
			addProcess(t, proc, stranger, 1, tc.stranger)
			check := 0
			f := Finder{Proc: proc, Self: self, After: func(time.Duration) <-chan time.Time { return time.After(0) }}
			f.Connected = func(_ string, daemon int) (all []Connection, _ error) {
				assert.Equal(t, libvirtd, daemon)
				for _, pid := range tc.clients[min(check, len(tc.clients)-1)] {
					all = append(all, Connection{PID: pid})
				}
				check++
				return all, nil
			}

			made, err := f.MadeBy(t.Context(), program, Request{Guest: "web", UUID: uuid})
			assert.Equal(t, tc.want, made)
			if tc.error == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, tc.error)
			}
		})
	}
}

func TestOnlyLibguestfsStartsItsAppliance(t *testing.T) {
	const libvirtd, program, stranger = 2, 10, 20
	const with, without = "/usr/lib64/libguestfs.so.0.513.0", "/usr/lib64/libvirt.so.0"
	for name, tc := range map[string]struct {
		guest, program, stranger string // the last two are the libraries of these clients
		want, isUnknown          bool
	}{
		"guestfish beside Cockpit": {guest: "guestfs-x1", program: with, stranger: without, want: true},
		"the stranger's guestfish": {guest: "guestfs-x1", program: without, stranger: with},
		"two of them":              {guest: "guestfs-x1", program: with, stranger: with, isUnknown: true},
		"an ordinary guest":        {guest: "web", program: with, stranger: without, isUnknown: true},
	} {
		proc := t.TempDir()
		addProcess(t, proc, libvirtd, 1, "libvirtd")
		for pid, library := range map[int]string{program: tc.program, stranger: tc.stranger} {
			addProcess(t, proc, pid, 1, "client")
			require.NoError(t, os.WriteFile(filepath.Join(proc, strconv.Itoa(pid), "maps"), []byte(library+"\n"), 0o644))
		}
		f := Finder{Proc: proc, After: func(time.Duration) <-chan time.Time { return time.After(0) }}
		f.Connected = func(string, int) ([]Connection, error) { return []Connection{{PID: program}, {PID: stranger}}, nil }

		made, err := f.MadeBy(t.Context(), program, Request{Guest: tc.guest})
		assert.Equal(t, tc.want, made, name)
		assert.Equal(t, tc.isUnknown, err != nil, name)
	}
}

func addProcess(t *testing.T, proc string, pid, parent int, commandLine string) {
	dir := filepath.Join(proc, strconv.Itoa(pid))
	name, _, _ := strings.Cut(commandLine, "|")
	stat := fmt.Sprintf("%d (%s) S %d%s\n", pid, name, parent, strings.Repeat(" 0", 48))
	require.NoError(t, os.Mkdir(dir, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "stat"), []byte(stat), 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "cmdline"), []byte(strings.ReplaceAll(commandLine, "|", "\x00")), 0o644))
}

func TestConnected(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	for address, network := range map[string]string{"libvirt-sock": "unix", "libvirt-sock-ro": "unix", "127.0.0.1:0": "tcp"} {
		listener, err := net.Listen(network, address)
		require.NoError(t, err)
		defer listener.Close()
		client, err := net.Dial(network, listener.Addr().String())
		require.NoError(t, err)
		defer client.Close()
		accepted, err := listener.Accept()
		require.NoError(t, err)
		defer accepted.Close()
	}

	connections, err := Connected("/proc", os.Getpid())
	require.NoError(t, err)
	var clients []int
	for _, c := range connections {
		clients = append(clients, c.PID)
	}
	assert.ElementsMatch(t, []int{os.Getpid(), 0}, clients)
}
