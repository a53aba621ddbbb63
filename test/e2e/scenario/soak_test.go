//go:build e2e

package scenario

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/admin"
	"virtlvm/test/e2e/cluster"
	"virtlvm/test/shapes"
)

// TestSoak runs the random administrator of package admin: the sequence in REPLAY, or SEQUENCES sequences of STEPS steps
// with seeds from SEED on. With QUIET, no host fails, and no critical alarm may be sent.
func TestSoak(t *testing.T) {
	defer withoutSecond(t)
	var all []scenario
	tally := admin.Tally{}
	for _, sequence := range soakSequences(t) {
		all = append(all, scenario{fmt.Sprint("seed_", sequence.Seed), func(e *env) { soak(e, sequence, tally) }, true})
	}
	run(t, all...)
	t.Logf("\n%s", tally)
}

func soakSequences(t *testing.T) (all []admin.Sequence) {
	if text := os.Getenv("REPLAY"); text != "" {
		s, err := admin.ParseSequence(text)
		require.NoError(t, err)
		return []admin.Sequence{s}
	}
	number := func(name, otherwise string) uint64 {
		n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), otherwise), 10, 31)
		require.NoError(t, err, name)
		return n
	}
	for n := range number("SEQUENCES", "1") {
		generate := admin.Long
		if os.Getenv("QUIET") != "" {
			generate = admin.Faultless
		}
		all = append(all, generate(number("SEED", "1")+n, int(number("STEPS", "150"))))
	}
	return all
}

func soak(e *env, sequence admin.Sequence, tally admin.Tally) {
	e.ctx = suite.ctx // it may take longer than other scenarios
	e.Logf("replay: make e2e-soak REPLAY=%s", sequence)
	d := &soakDriver{env: e}
	d.removeAll() // of an interrupted run on held hosts
	e.second()
	site := admin.Site{
		VGs: [2]string{cluster.VG, cluster.Second}, Retries: 8, Logf: e.Logf,
		URI: func(host string) string { return "qemu+ssh://" + host + "/system" },
	}
	if e.c.Profile.Container { // emulated hosts are too slow for these guests
		e.prepareShapes()
		site.Shapes, site.Dir = shapes.All(), cluster.SharedDir+"/admin"
		e.must(e.a, "rm -rf "+site.Dir+" && install -d -o libvirt-qemu "+site.Dir)
	} else {
		site.Dir = e.nfsShare(e.b, e.hosts...)
	}
	for _, h := range e.hosts {
		site.Hosts = append(site.Hosts, h.Name)
	}
	defer d.removeAll()
	if os.Getenv("QUIET") != "" {
		sequence.Steps = slices.DeleteFunc(sequence.Steps, func(s admin.Step) bool {
			return s.Action == "virsh.blockcommit" // it can overwrite a snapshot, which is a fault
		})
		defer e.receive()()
		defer func() {
			for _, sent := range e.received() {
				e.Logf("sent at %s: %s", sent.Time.Format(time.TimeOnly), sent.Text)
				assert.NotEqual(e, api.SeverityCritical, sent.Alarm.Severity, sent.Text)
			}
		}()
	}
	err := admin.Run(d, site, sequence, tally)
	if err != nil {
		e.Log(e.must(d.liveHosts()[0], "lvs -o lv_full_name,lv_size,lv_tags; virtlvm status || true"))
	}
	require.NoError(e, err)
}

// soakDriver is an admin.Driver for the test hosts. A failed host keeps its leases, because only its guests and
// services are stopped.
type soakDriver struct {
	*env
	failed string
	state  admin.State // of the last Observe
}

func (d *soakDriver) host(name string) *cluster.Host {
	return d.hosts[slices.IndexFunc(d.hosts, func(h *cluster.Host) bool { return h.Name == name })]
}

func (d *soakDriver) liveHosts() []*cluster.Host {
	return slices.DeleteFunc(slices.Clone(d.hosts), func(h *cluster.Host) bool { return h.Name == d.failed })
}

func (d *soakDriver) removeAll() {
	if d.failed != "" {
		d.Recover(d.failed)
	}
	d.removeGuests(admin.Prefix + "-")
	for _, h := range d.hosts {
		d.must(h, "virtlvm host restore "+h.Name+" || true")
	}
}

func (d *soakDriver) Submit(host, kind string, args any) api.Command {
	return d.submit(d.host(host), kind, args)
}

func (d *soakDriver) Request(host, route string, body, answer any) error {
	return d.request(d.host(host), route, body, answer)
}

func (d *soakDriver) Snapshots(host, guest string) (all []api.GuestSnapshot, err error) {
	err = d.request(d.host(host), api.RouteSnapshots+"?guest="+guest, nil, &all)
	return all, err
}

func (d *soakDriver) Run(host, stdin string, argv ...string) error {
	var words []string
	for _, arg := range argv {
		words = append(words, cluster.Quote(arg))
	}
	r, err := d.host(host).RunInput(d.ctx, strings.Join(words, " "), strings.NewReader(stdin))
	require.NoError(d, err)
	if r.Exit != 0 {
		return errors.New(r.Output())
	}
	return nil
}

func (d *soakDriver) Type(host string, words ...string) (output string, exitCode int) {
	line := "virtlvm"
	for _, word := range words {
		line += " " + cluster.Quote(word)
	}
	r, err := d.host(host).Run(d.ctx, line)
	require.NoError(d, err)
	return r.Output(), r.Exit
}

func (d *soakDriver) Write(host, guest, target string, offset int64, value byte) {
	running := d.state.Hosts[host].Running
	disk := running[slices.IndexFunc(running, func(dom admin.Domain) bool { return dom.Name == guest })].Disk(target)
	require.NoError(d, d.host(host).WriteDevice(d.ctx, cluster.WriteCommands(guest, disk.Bus, disk.Alias, value, offset, admin.BlockSize)))
}

// observeScript prints the path and content of each file, with the shell's builtins only.
const observeScript = `shopt -s nullglob
for f in /{etc,run}/libvirt/qemu/` + admin.Prefix + `-*.xml; do IFS= read -rd '' doc <"$f"; printf '%s\0%s\0' "$f" "$doc"; done
for f in /var/lib/libvirt/qemu/save/*.save; do printf '%s\0\0' "$f"; done`

func (d *soakDriver) Observe() admin.State {
	hosts := d.liveHosts()
	state, files := admin.State{Hosts: map[string]admin.Host{}}, make([]string, len(hosts))
	queries := []func() error{func() (err error) { state.Volumes, err = d.c.Contents(d.ctx, hosts[0]); return err }}
	for i, h := range hosts {
		queries = append(queries, func() (err error) { files[i], err = h.Must(d.ctx, observeScript); return err })
	}
	require.NoError(d, cluster.Together(queries...))
	for i, h := range hosts {
		var host admin.Host
		for fields := strings.Split(files[i], "\x00"); len(fields) > 1; fields = fields[2:] {
			if name, saved := strings.CutSuffix(path.Base(fields[0]), ".save"); saved {
				host.Saved = append(host.Saved, name)
			} else if dom, err := admin.ParseDomain(fields[1]); err != nil {
				d.Logf("%s on %s: %v", fields[0], h.Name, err) // it was removed meanwhile
			} else if strings.HasPrefix(fields[0], "/etc/") {
				host.Defined = append(host.Defined, withoutEmptyDrives(dom))
			} else {
				host.Running = append(host.Running, withoutEmptyDrives(dom))
			}
		}
		state.Hosts[h.Name] = host
	}
	d.state = state
	return state
}

func withoutEmptyDrives(dom admin.Domain) admin.Domain {
	dom.Disks = slices.DeleteFunc(dom.Disks, func(d admin.Disk) bool { return len(d.Layers) == 0 })
	return dom
}

// Fail lets the daemon release the guests' volumes first, which the expiry of its leases would otherwise do.
func (d *soakDriver) Fail(host string) {
	d.failed = host
	d.must(d.host(host), `for g in $(virsh -q list --name); do virsh -q destroy $g; done; sleep 5; systemctl stop `+cluster.Units+" '"+d.host(host).Libvirt()+"*'")
}

// Reinstall keeps the journal, without which the volumes that are active on the host would belong to nobody.
func (d *soakDriver) Reinstall(host string, definitions []admin.Domain) {
	script := "set -e; rm -f /etc/libvirt/qemu/" + admin.Prefix + "-*.xml; rm -rf /var/lib/virtlvm/{registry,runs}\n"
	for _, dom := range definitions {
		script += fmt.Sprintf("printf %%s %s >%s; touch -d '30 days ago' %[2]s\n", cluster.Quote(dom.XML), "/etc/libvirt/qemu/"+dom.Name+".xml")
	}
	d.must(d.host(host), script)
}

// Readmit is never needed, because a failed host keeps its leases.
func (d *soakDriver) Readmit(host string) {
	d.Fatalf("%s was removed although it renews its leases", host)
}

func (d *soakDriver) Recover(host string) {
	d.failed = ""
	d.must(d.host(host), fmt.Sprintf("systemctl start %s.socket %[1]s.service %s", d.host(host).Libvirt(), cluster.Units))
	d.await(d.host(host), "virtlvm guest list --cluster")
	time.Sleep(10 * time.Second) // the other hosts reconnect, and registered guests are defined
}
