package jobstep

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
)

// virshBench runs backupScript with a virsh whose answers are files: what one prints, its exit
// code in the last line; several answers of one command are used up one after another.
type virshBench struct {
	t   *testing.T
	dir string
}

const fakeVirsh = `#!/bin/sh
[ "$1 $2" = "-c qemu:///system" ] || exit 9
shift 2
name=$1
[ "$3" != --completed ] || name=completed
[ "$name" != backup-begin ] || cat >"$DIR/xml"
echo "$*" >>"$DIR/calls"
for n in 1 2 3 4 5 6 7; do
	if [ -e "$DIR/$name.$n" ]; then
		answer=$(cat "$DIR/$name.$n")
		[ ! -e "$DIR/$name.$((n + 1))" ] || rm "$DIR/$name.$n"
		case $answer in
		error:*) echo "$answer" >&2; exit 1 ;;
		*) printf '%s\n' "$answer"; exit 0 ;;
		esac
	fi
done
exit 0
`

const (
	running   = "Job type:         Unbounded   \nOperation:        Backup\nTime elapsed:     12 ms\n"
	silent    = "error: Guest agent is not responding"
	noJob     = "Job type:         None\n"
	completed = "Job type:         Completed   \nOperation:        Backup\nTime elapsed:     12 ms\n"
)

func newVirshBench(t *testing.T, answers map[string][]string) *virshBench {
	t.Helper()
	b := &virshBench{t, t.TempDir()}
	require.NoError(t, os.WriteFile(filepath.Join(b.dir, "virsh"), []byte(fakeVirsh), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(b.dir, "sleep"), []byte("#!/bin/sh\nexec /bin/sleep 0.02\n"), 0o755))
	for name, all := range answers {
		for i, text := range all {
			require.NoError(t, os.WriteFile(filepath.Join(b.dir, name+"."+string(rune('1'+i))), []byte(text), 0o600))
		}
	}
	return b
}

func (b *virshBench) start(freeze bool) (cmd *exec.Cmd, stdout, stderr *bytes.Buffer) {
	b.t.Helper()
	argv := BackupStep("UUID", "<domainbackup/>", freeze)
	cmd = exec.Command(argv[0], argv[1:]...)
	cmd.Env = []string{"PATH=" + b.dir + ":/usr/bin:/bin", "DIR=" + b.dir, "LC_ALL=C"}
	stdout, stderr = &bytes.Buffer{}, &bytes.Buffer{}
	cmd.Stdout, cmd.Stderr = stdout, stderr
	require.NoError(b.t, cmd.Start())
	return cmd, stdout, stderr
}

func (b *virshBench) calls() []string {
	b.t.Helper()
	text, err := os.ReadFile(filepath.Join(b.dir, "calls"))
	require.NoError(b.t, err)
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

func TestBackupScript(t *testing.T) {
	begin := "backup-begin UUID --backupxml /dev/stdin --reuse-external"
	ended := "domjobinfo UUID --completed --keep-completed"
	for name, tt := range map[string]struct {
		freeze  bool
		answers map[string][]string
		code    int
		stdout  string
		stderr  string
		calls   []string
	}{
		"done": {
			false,
			map[string][]string{"domjobinfo": {running, noJob}, "completed": {completed}},
			0, "", "",
			[]string{begin, "domjobinfo UUID", "domjobinfo UUID", ended},
		},
		"done at once, frozen": {
			true,
			map[string][]string{"domjobinfo": {noJob}, "completed": {completed}},
			0, "frozen\nthawed\n", "",
			[]string{"domfsfreeze UUID", begin, "domfsthaw UUID", "domjobinfo UUID", ended},
		},
		"the agent thaws only while the backup runs": {
			true,
			map[string][]string{"domfsthaw": {silent, silent, silent, silent, silent, silent, "thawed"}, "domjobinfo": {running, running, running, noJob}, "completed": {completed}},
			0, "frozen\nthawed\n", "cannot thaw the file systems of the guest: run 'virsh domfsthaw UUID'",
			[]string{
				"domfsfreeze UUID", begin, "domfsthaw UUID", "domfsthaw UUID", "domfsthaw UUID", "domfsthaw UUID", "domfsthaw UUID",
				"domjobinfo UUID", "domfsthaw UUID", "domjobinfo UUID", "domfsthaw UUID", "domjobinfo UUID", "domjobinfo UUID", ended,
			},
		},
		"the agent does not freeze, but may have begun to": {
			true,
			map[string][]string{"domfsfreeze": {"error: Guest agent is not responding"}, "domjobinfo": {noJob}, "completed": {completed}},
			0, "thawed\n", "Guest agent is not responding",
			[]string{"domfsfreeze UUID", begin, "domfsthaw UUID", "domjobinfo UUID", ended},
		},
		"thawed where it does not begin, if not the first time": {
			true,
			map[string][]string{"backup-begin": {"error: Operation not supported"}, "domfsthaw": {"error: busy", "ok"}},
			1, "frozen\nthawed\n", "Operation not supported",
			[]string{"domfsfreeze UUID", begin, "domfsthaw UUID", "domfsthaw UUID"},
		},
		"libvirt is restarted meanwhile": {
			false,
			map[string][]string{"domjobinfo": {running, "error: failed to connect to the hypervisor", running, noJob}, "completed": {completed}},
			0, "", "",
			[]string{begin, "domjobinfo UUID", "domjobinfo UUID", "domjobinfo UUID", "domjobinfo UUID", ended},
		},
		"libvirt knows nothing of its end": {
			false,
			map[string][]string{"domjobinfo": {noJob}, "completed": {noJob}},
			1, "", "libvirt does not know any more how the backup has ended",
			[]string{begin, "domjobinfo UUID", ended},
		},
		"it fails": {
			false,
			map[string][]string{"domjobinfo": {noJob}, "completed": {"Job type:         Failed\nOperation:        Backup\nError message:    No space left on device"}},
			1, "", "the backup has failed: Job type: Failed Operation: Backup Error message: No space left on device",
			[]string{begin, "domjobinfo UUID", ended},
		},
		"another job has ended since": {
			false,
			map[string][]string{"domjobinfo": {noJob}, "completed": {"Job type:         Completed\nOperation:        Outgoing migration"}},
			1, "", "the backup has failed",
			[]string{begin, "domjobinfo UUID", ended},
		},
		"the guest ends": {
			false,
			map[string][]string{"domjobinfo": {running, "error: Requested operation is not valid: domain is not running"}},
			1, "", "the guest ended before the backup had",
			[]string{begin, "domjobinfo UUID", "domjobinfo UUID"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newVirshBench(t, tt.answers)
			cmd, stdout, stderr := b.start(tt.freeze)
			_ = cmd.Wait()
			assert.Equal(t, tt.code, cmd.ProcessState.ExitCode(), stderr.String())
			assert.Equal(t, tt.stdout, stdout.String())
			assert.Contains(t, stderr.String(), tt.stderr)
			assert.Equal(t, tt.calls, b.calls())
			doc, err := os.ReadFile(filepath.Join(b.dir, "xml"))
			require.NoError(t, err)
			assert.Equal(t, "<domainbackup/>\n", string(doc))
		})
	}
}

// A signal aborts the backup and waits until it is gone.
func TestBackupScriptStopped(t *testing.T) {
	b := newVirshBench(t, map[string][]string{"domjobinfo": {running}})
	cmd, _, stderr := b.start(true)
	has := func(call string) func() bool {
		return func() bool {
			text, err := os.ReadFile(filepath.Join(b.dir, "calls"))
			return err == nil && strings.Contains(string(text), call+"\n")
		}
	}
	require.Eventually(t, has("domjobinfo UUID"), 20*time.Second, 5*time.Millisecond)
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.Eventually(t, has("domjobabort UUID"), 20*time.Second, 5*time.Millisecond)
	require.NoError(t, os.WriteFile(filepath.Join(b.dir, "domjobinfo.1"), []byte(noJob), 0o600))
	_ = cmd.Wait()
	assert.Equal(t, 143, cmd.ProcessState.ExitCode(), stderr.String())
	assert.Contains(t, b.calls(), "domfsthaw UUID")
}

func TestBackupXML(t *testing.T) {
	const path = "/srv/it's <here>.img"
	doc, err := BackupXML("vda", path, "qcow2", api.Encryption{Format: "luks", UUID: "u"})
	require.NoError(t, err)
	var backup libvirtxml.DomainBackup
	require.NoError(t, backup.Unmarshal(doc))
	disk := backup.Push.Disks.Disks[0]
	assert.Equal(t, []string{"vda", "qcow2", path, "u"}, []string{disk.Name, disk.Driver.Type, disk.Target.File.File, disk.Target.Encryption.Secrets[0].UUID})
}
