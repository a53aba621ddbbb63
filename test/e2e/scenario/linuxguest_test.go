//go:build e2e

package scenario

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

const (
	// linuxPatience bounds a boot or shutdown of the cloud image, with room for a busy machine.
	linuxPatience = 15 * time.Minute
	// linuxKey is the public key with which every host logs in.
	linuxKey = "/root/.ssh/authorized_keys"
	// rootOffset is the start of the cloud image's root partition, in bytes.
	rootOffset = 9 << 20
)

// linuxGuest is a guest that runs the cloud image; see cloudimage/build.sh.
type linuxGuest struct {
	e       *env
	name    string
	host    *cluster.Host // where it runs; the guest is reachable only from there
	address string
}

// row is one that the guest has committed to SQLite, together with all earlier ones.
type row struct {
	id    int
	token string
}

// cloudFile copies debian.qcow2 or debian.ova to a host, and returns its path there.
func (e *env) cloudFile(h *cluster.Host, name string) string {
	e.Helper()
	f, err := os.Open(filepath.Join(os.Getenv("E2E_CLOUD_IMAGE"), name))
	require.NoError(e, err)
	defer f.Close()
	path := "/srv/" + name
	r, err := h.RunInput(e.ctx, "cat >"+path+" && sync "+path, f)
	require.NoError(e, err)
	require.Zero(e, r.Exit, r.Output())
	return path
}

// step runs a command that must succeed, logs its output and duration, and returns the output.
func (e *env) step(h *cluster.Host, command string) string {
	e.Helper()
	begin := time.Now()
	out := e.must(h, command)
	e.Logf("%s# %s (%.0f s)\n%s", h.Name, command, time.Since(begin).Seconds(), out)
	return out
}

// slowly is Eventually with pauses, which leave the host's processor to the guest.
func (e *env) slowly(try func() error) {
	e.Helper()
	require.NoError(e, cluster.Eventually(e.ctx, linuxPatience, func() error {
		err := try()
		if err != nil {
			e.pause(10 * time.Second)
		}
		return err
	}))
}

// linux waits until a guest runs on one host, `guest show` prints its address, and its sshd answers there.
func (e *env) linux(name string) *linuxGuest {
	e.Helper()
	g, begin := &linuxGuest{e: e, name: name}, time.Now()
	e.slowly(func() error {
		hosts := e.runners(name)
		if len(hosts) != 1 {
			return fmt.Errorf("%s runs on %d hosts", name, len(hosts))
		}
		g.host = hosts[0]
		out, err := g.host.Must(e.ctx, "virtlvm guest show "+name)
		if err != nil {
			return err
		}
		if g.address = regexp.MustCompile(`\b10\.78\.0\.\d+`).FindString(out); g.address == "" {
			return fmt.Errorf("no address in:\n%s", out)
		}
		_, err = g.host.Must(e.ctx, "ssh-keyscan -T 60 -t ed25519 "+g.address+" | grep ssh-ed25519")
		return err
	})
	e.Logf("%s answers at %s on %s after %.0f s", name, g.address, g.host.Name, time.Since(begin).Seconds())
	return g
}

// ssh returns the command with which the guest's host runs a command in the guest.
func (g *linuxGuest) ssh(command string) string {
	return "ssh -n -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=ERROR root@" +
		g.address + " " + cluster.Quote(command)
}

// must runs a command in the guest.
func (g *linuxGuest) must(command string) string {
	g.e.Helper()
	return g.e.must(g.host, g.ssh(command))
}

// ready waits until cloud-init has succeeded, the agent is connected and rows are being committed.
func (g *linuxGuest) ready() *linuxGuest {
	g.e.Helper()
	g.e.slowly(func() error {
		_, err := g.host.Must(g.e.ctx, g.ssh("test -s /run/committed && cat /run/cloud-init/result.json")+" && virsh -q domtime "+g.name)
		return err
	})
	assert.Contains(g.e, g.must("cat /run/cloud-init/result.json"), `"errors": []`)
	return g
}

// committed waits for the guest's next commit, and returns that row.
func (g *linuxGuest) committed() row {
	g.e.Helper()
	return g.lastRow(g.must("tail -n 0 -f /run/committed | head -n 1"))
}

// cutPower cuts the power of the guest's host, and returns the last row that the guest has reported before that.
func (g *linuxGuest) cutPower() row {
	g.e.Helper()
	ctx, cancel := context.WithCancel(g.e.ctx)
	defer cancel()
	reported := make(chan string, 1)
	g.e.must(g.host, "rm -f /run/e2e-rows")
	go func() {
		r, _ := g.host.Run(ctx, g.ssh("tail -n 1 -f /run/committed")+" | tee /run/e2e-rows") // it ends with the host
		reported <- r.Stdout
	}()
	g.e.slowly(func() error {
		_, err := g.host.Must(ctx, "test $(wc -l </run/e2e-rows) -gt 5")
		return err
	})
	require.NoError(g.e, g.host.Kill())
	return g.lastRow(<-reported)
}

// lastRow parses the last complete line of the guest's log of commits.
func (g *linuxGuest) lastRow(log string) (r row) {
	g.e.Helper()
	lines := regexp.MustCompile(`(?m)^\d+ [0-9a-f]{16}$`).FindAllString(log, -1)
	require.NotEmpty(g.e, lines, "no row in %q", log)
	_, err := fmt.Sscan(lines[len(lines)-1], &r.id, &r.token)
	require.NoError(g.e, err)
	return r
}

// query returns a command that checks a database, and prints how many rows it has up to r, and the token under r's ID.
func (r row) query(database string) string {
	return fmt.Sprintf("sqlite3 -cmd '.timeout 600000' %s 'PRAGMA integrity_check; SELECT count(*) FROM rows WHERE id <= %d; SELECT token FROM rows WHERE id = %[2]d'", database, r.id)
}

// intact is what query prints if no row is missing.
func (r row) intact() string { return fmt.Sprintf("ok\n%d\n%s", r.id, r.token) }

// assertRows checks that the running guest has all rows up to r.
func (g *linuxGuest) assertRows(r row) {
	g.e.Helper()
	if assert.Equal(g.e, r.intact(), g.must(r.query("/var/lib/rows.db"))) {
		g.e.Logf("%s on %s has all %d rows", g.name, g.host.Name, r.id)
	}
}

// stop shuts the guest down.
func (g *linuxGuest) stop() {
	g.e.Helper()
	g.e.step(g.host, fmt.Sprintf("virtlvm guest stop %s --shutdown-timeout %s", g.name, linuxPatience))
}

// assertCleanDisk checks a copy of a guest's disk, which the command export writes to the raw file $raw. The root file
// system must have been unmounted or frozen, pass e2fsck, and hold all rows up to r.
func (e *env) assertCleanDisk(h *cluster.Host, export string, r row) {
	e.Helper()
	const dir = "/var/tmp/e2e-disk"
	defer e.must(h, "rm -rf "+dir)
	e.must(h, "mkdir "+dir+" && raw="+dir+"/raw && "+export)
	root := fmt.Sprintf("'%s/raw?offset=%d'", dir, rootOffset) // an I/O option of e2fsprogs
	assert.NotContains(e, e.must(h, "debugfs -R 'stats -h' "+root+" | grep 'Filesystem features'"), "needs_recovery")
	fsck, err := h.Run(e.ctx, "e2fsck -fn "+root)
	require.NoError(e, err)
	assert.Zero(e, fsck.Exit, fsck.Output())
	e.Logf("%s: %s", export, fsck.Output())
	// The write-ahead log need not exist; debugfs then continues.
	e.must(h, "cd "+dir+` && printf 'dump /var/lib/%s %s\n' rows.db{,} rows.db-wal{,} | debugfs -f - `+root)
	assert.Equal(e, r.intact(), e.must(h, r.query(dir+"/rows.db")))
}

// assertCleanVolume is assertCleanDisk for a volume and its backing chain.
func (e *env) assertCleanVolume(h *cluster.Host, volume string, r row) {
	e.Helper()
	e.assertCleanDisk(h, "virtlvm volume export "+volume+" $raw --from-format qcow2 --to-format raw", r)
}

// systemVolume returns the volume of the guest's first disk, as "vg/lv".
func (g *linuxGuest) systemVolume() string {
	g.e.Helper()
	return strings.TrimPrefix(g.e.must(g.host, "virsh -q domblklist "+g.name+" | awk 'NR == 1 { print $2 }'"), "/dev/")
}

// removeLinux deletes a guest that a failed scenario has left.
func (e *env) removeLinux(name string) {
	for _, h := range e.hosts {
		if e.Failed() && h.Running() {
			r, err := h.Run(e.ctx, fmt.Sprintf("virtlvm guest stop %s --force; virtlvm guest delete %[1]s --yes", name))
			e.Log(r.Output(), err)
			return
		}
	}
}

// awaitOn waits until the guest runs only on a host.
func (g *linuxGuest) awaitOn(h *cluster.Host) *linuxGuest {
	g.e.Helper()
	g.e.slowly(func() error {
		if hosts := g.e.runners(g.name); len(hosts) != 1 || hosts[0] != h {
			return fmt.Errorf("%s does not run on %s", g.name, h.Name)
		}
		return nil
	})
	return g.e.linux(g.name)
}

// awaitRestart waits until the guest has another boot ID and commits again, and logs how long that took after an event.
func (g *linuxGuest) awaitRestart(event, boot string, began time.Time) (now *linuxGuest) {
	g.e.Helper()
	require.NoError(g.e, cluster.Eventually(g.e.ctx, linuxPatience, func() error {
		g.e.pause(3 * time.Second)
		for _, h := range g.e.runners(g.name) {
			out, _ := h.Must(g.e.ctx, "virsh -q domifaddr "+g.name)
			now = &linuxGuest{g.e, g.name, h, regexp.MustCompile(`\b10\.78\.0\.\d+`).FindString(out)}
			id, err := h.Must(g.e.ctx, "timeout 30 "+now.ssh("test -s /run/committed && cat /proc/sys/kernel/random/boot_id"))
			if err == nil && strings.TrimSpace(id) != boot {
				return nil
			}
		}
		return fmt.Errorf("%s has not restarted", g.name)
	}))
	g.e.Logf("%s commits again on %s %.0f s after %s", g.name, now.host.Name, time.Since(began).Seconds(), event)
	return now
}
