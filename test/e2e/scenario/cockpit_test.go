//go:build e2e

package scenario

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestCockpit logs in to Cockpit on kvm-a with Chromium. The steps in the browser are in cockpit/test/hosts.ts.
func TestCockpit(t *testing.T) {
	run(t,
		scenario{"delegate", delegateInCockpit, true},
		scenario{"administrator", administratorInCockpit, true},
		scenario{"backup_files", backupFilesInCockpit, true},
	)
}

const cockpitDir = cluster.SharedDir + "/cockpit"

// cockpit is the web service of kvm-a. Its users are alice, who is in the group red, and admin, who may use sudo.
type cockpit struct {
	*env
	url      string
	password string
}

// startCockpit installs Cockpit with the page. The returned function removes the users and the guests, whose names begin with "ck-".
func (e *env) startCockpit() (c cockpit, remove func()) {
	debs, err := filepath.Glob(os.Getenv("E2E_COCKPIT_DEBS") + "/*.deb")
	require.NoError(e, err)
	if e.must(e.a, "test -d /usr/share/cockpit/virtlvm || echo missing") != "" {
		for i, deb := range append(debs, os.Getenv("E2E_WEB_DEB")) {
			e.upload(e.a, deb, fmt.Sprintf("cat >/var/tmp/cockpit-%d.deb", i))
		}
		e.must(e.a, "DEBIAN_FRONTEND=noninteractive apt-get install -y -qq /var/tmp/cockpit-*.deb && rm /var/tmp/cockpit-*.deb")
	}

	c = cockpit{env: e, password: rand.Text()}
	e.must(e.a, `set -e; mkdir `+cockpitDir+`; groupadd red; useradd -m -G red alice; useradd -m -G sudo admin
printf '%s:`+c.password+`\n' alice admin | chpasswd; systemctl start cockpit.socket`)
	c.url = e.serveLocally(e.a, "127.0.0.1:9090")
	return c, func() {
		e.removeGuests("ck-")
		e.must(e.a, `virtlvm access revoke red; systemctl stop cockpit.socket cockpit.service
for user in alice admin; do userdel -rf $user; done; groupdel red; rm -rf `+cockpitDir)
	}
}

// serveLocally returns a URL on this machine for an HTTP server of a host, whose network is in another namespace.
func (e *env) serveLocally(h *cluster.Host, address string) string {
	socket := filepath.Join(e.TempDir(), "http")
	require.NoError(e, h.Forward(e.ctx, socket, address))
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
	proxy.Transport = &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	server := httptest.NewServer(proxy)
	e.Cleanup(server.Close)
	return server.URL
}

// browse runs a step of cockpit/test/hosts.ts.
func (c cockpit) browse(step string) {
	c.Helper()
	browser := exec.CommandContext(c.ctx, "node", "test/hosts.ts", step, c.url)
	browser.Dir = "../../cockpit"
	browser.Env = append(os.Environ(), "PASSWORD="+c.password)
	output, err := browser.CombinedOutput()
	require.NoError(c, err, string(output))
}

// startTeamGuest starts the guest ck-TEAM, with the tag TEAM, on kvm-b.
func (c cockpit) startTeamGuest(team string) {
	const image = cockpitDir + "/boot.raw"
	require.NoError(c, c.a.WriteFile(c.ctx, image, cluster.ResponsiveBootSector()))
	c.must(c.a, fmt.Sprintf(`set -e; truncate -s 8M %s
virtlvm guest create ck-%s --image %[1]s --vg vg_san --network none --memory 64M --tag %[2]s
virtlvm guest start ck-%[2]s --on kvm-b`, image, team))
}

// process returns the host of a guest and its QEMU's process ID.
func (c cockpit) process(guest string) string {
	hosts := c.runners(guest)
	require.Len(c, hosts, 1)
	return hosts[0].Name + " " + c.must(hosts[0], "cat /run/libvirt/qemu/"+guest+".pid")
}

func delegateInCockpit(e *env) {
	c, remove := e.startCockpit()
	defer remove()
	c.startTeamGuest("red")
	c.startTeamGuest("blue")
	own := c.process("ck-red")
	other := c.process("ck-blue")

	e.step(e.a, "virtlvm access grant red --tag red --role operator")
	c.browse("delegate")

	assert.NotEqual(e, own, c.process("ck-red"))
	assert.Contains(e, c.process("ck-red"), "kvm-b")
	assert.Equal(e, other, c.process("ck-blue"))
	assert.Regexp(e, `alice .*guest\.reboot .*succeeded`, e.step(e.b, "virtlvm audit --guest ck-red"))
	assert.Regexp(e, `alice .*guest\.reboot .*refused`, e.step(e.b, "virtlvm audit --guest ck-blue"))
}

func administratorInCockpit(e *env) {
	c, remove := e.startCockpit()
	defer remove()
	c.startTeamGuest("red")
	before := c.process("ck-red")

	c.browse("administrator")

	assert.Regexp(e, `red +red +console`, e.step(e.b, "virtlvm access list"))
	assert.Equal(e, before, c.process("ck-red"))
	assert.Regexp(e, `Capacity: +33554432\b`, e.must(e.b, "virsh domblkinfo ck-red vdb"))
	for _, h := range e.hosts[:2] {
		assert.Contains(e, e.must(h, "virsh domblklist ck-red --inactive"), "ck-red-vdb")
	}
}

// backupFilesInCockpit needs the hosts of the linux suite for their libguestfs.
func backupFilesInCockpit(e *env) {
	c, remove := e.startCockpit()
	defer remove()
	e.must(e.a, "set -e; cd "+cockpitDir+`; mkdir -p backups tree/srv; seq 100000 >tree/srv/numbers; mke2fs -q -t ext4 -d tree data.raw 16M
virtlvm guest create ck-data --image $PWD/data.raw --vg vg_san --network none --memory 64M
virtlvm guest start ck-data --on kvm-b; virtlvm backup create ck-data --to-dir $PWD/backups`)
	c.browse("files")
	e.awaitNoSession()
}
