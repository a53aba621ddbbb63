//go:build e2e

package scenario

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestLinuxFiles(t *testing.T) {
	run(t, scenario{"single_files", singleFiles, true})
}

// singleFiles gets back a file that a running guest has written between two backups.
func singleFiles(e *env) {
	const name, content = "web1", "written between the backups"
	e.must(e.a, "mkdir -p "+filesDir+"/share")
	defer e.must(e.a, "rm -rf "+filesDir)
	defer e.removeLinux(name)
	e.step(e.a, "virtlvm guest create "+name+" --image "+e.cloudFile(e.a, "debian.qcow2")+" --vg "+cluster.VG+
		" --memory 512M --ssh-key "+linuxKey+" && virsh start "+name)
	g := e.linux(name).ready()
	backup := inFilesDir + "virtlvm backup create " + name + " --compress --to-dir share"
	e.step(e.a, backup)
	first := e.must(e.a, inFilesDir+"basename share/*/*.manifest.json .manifest.json")
	g.must("cd /srv && printf '" + content + "' >report.txt && " + createAwkwardFiles() + " && sync")
	e.must(e.a, "virsh destroy --graceful "+name) // so the second backup needs the replay of its journal
	assert.Contains(e, e.step(e.a, backup), "created incremental")

	assert.Equal(e, content, e.step(e.b, "virtlvm --host kvm-a backup extract "+name+" /srv/report.txt"))
	e.failsInFilesDir("virtlvm backup extract "+name+" "+first+" /srv/report.txt", `"/srv/report.txt" does not exist`)
	listing := e.step(e.a, "virtlvm backup files "+name+" /srv")
	for _, unprintable := range []string{"two\nlines", "caf\xe9", "\x1b[2J"} {
		assert.Contains(e, listing, strconv.Quote(unprintable))
	}

	downloads := e.downloadInBrowser(name, "srv", "report.txt")
	require.NoError(e, exec.CommandContext(e.ctx, "tar", "-C", downloads, "-xf", downloads+"/directory.tar").Run())
	expected := map[string]string{"file": content, "srv/report.txt": content}
	for _, awkward := range awkwardNames {
		expected["srv/"+awkward] = awkward
	}
	for file, want := range expected {
		got, err := os.ReadFile(filepath.Join(downloads, file))
		require.NoError(e, err)
		assert.Equal(e, want, string(got))
	}
	e.awaitNoSession()
	e.step(e.a, "virtlvm guest delete "+name+" --yes")
}

// downloadInBrowser runs cockpit/test/download.ts on this machine against the daemon of kvm-a, and returns its destination.
func (e *env) downloadInBrowser(guest, directory, file string) string {
	e.Helper()
	dir := e.TempDir()
	require.NoError(e, e.a.Forward(e.ctx, filepath.Join(dir, filepath.Base(api.SocketPath)), api.SocketPath))
	browser := exec.CommandContext(e.ctx, "node", "test/download.ts", dir, guest, directory, file, dir)
	browser.Dir = "../../cockpit"
	output, err := browser.CombinedOutput()
	require.NoError(e, err, string(output))
	e.Logf("Chromium shows:\n%s", output)
	return dir
}
