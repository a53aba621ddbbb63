//go:build e2e

package scenario

import (
	"encoding/json"
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestFiles needs the hosts of the linux suite for their libguestfs, but boots no guest.
func TestFiles(t *testing.T) {
	run(t, scenario{"data_disk", filesOfDataDisk, false}, scenario{"encrypted", filesOfEncryptedDisks, false},
		scenario{"interruptions", interruptedFiles, false}, scenario{"layouts", filesOfLayouts, false})
}

const (
	filesDir    = "/srv/e2e-files"
	inFilesDir  = "set -e -o pipefail; cd " + filesDir + "\n"
	filesBackup = "virtlvm backup create files --compress --to-dir share"
)

// awkwardNames are those of files that contain their own names.
var awkwardNames = []string{"two\nlines", "..x", ".. ", "<img src=x onerror=alert(1)>", "caf\xe9", "100%41", "\x1b[2J", `-a\n'"$(b)*`}

// createAwkwardFiles returns a command that creates them in the current directory.
func createAwkwardFiles() string {
	var commands []string
	for _, name := range awkwardNames {
		commands = append(commands, fmt.Sprintf("printf %%s %s >./%[1]s", cluster.Quote(name)))
	}
	return strings.Join(commands, " && ")
}

func fileDisk(target, format, encryption string) string {
	return fmt.Sprintf("<disk type='file'><driver type='%s'/><source file='%s/%s'>%s</source><target dev='%[3]s'/></disk>",
		format, filesDir, target, encryption)
}

// prepareFiles creates filesDir, and returns the function that removes it with the guest "files".
func (e *env) prepareFiles() (remove func()) {
	e.must(e.a, "mkdir -p "+filesDir+"/{share,far,out}")
	return func() {
		e.removeGuests("files")
		e.must(e.a, "rm -rf "+filesDir)
	}
}

// backUpDataDisk backs up a disk with the directory tree as its only file system. Most of the backup is the file /z/big.
func (e *env) backUpDataDisk() {
	e.must(e.a, inFilesDir+`mkdir -p tree/{z,dev,$'odd\ndir',odddir}; (cd tree/$'odd\ndir'; `+createAwkwardFiles()+`)
		head -c 24M /dev/urandom >tree/z/big; echo plain >tree/dev/sda; mknod tree/dev/null c 1 3; mkfifo tree/dev/pipe
		install -o 1234 -g 5678 -m 4750 /dev/null tree/dev/empty; ln tree/dev/{sda,second}; ln -s ../../../etc/shadow tree/dev/link
		mkdir tree/many; seq 500 | split -l 1 - tree/many/
		find tree -exec touch -h -d 2026-03-01 {} +
		mke2fs -q -t ext4 -b 4096 -d tree raw 64M; debugfs -w -R 'ea_set /dev/sda user.note kept' raw
		qemu-img convert -f raw -O qcow2 raw vda`)
	e.defineWith(e.a, "files", "", fileDisk("vda", "qcow2", ""))
	e.step(e.a, inFilesDir+filesBackup)
}

// failsInFilesDir runs a command that must fail with some words.
func (e *env) failsInFilesDir(command, words string) {
	e.Helper()
	assert.Contains(e, e.step(e.a, inFilesDir+"! { "+command+"; } 2>&1"), words)
}

// awaitNoSession waits until nothing is left of any open backup.
func (e *env) awaitNoSession() {
	e.Helper()
	e.slowly(func() error {
		_, err := e.a.Must(e.ctx, `! pgrep -a -u virtlvm-files && ! pgrep -af '[-]job-step browse|[q]emu-storage-daemon' &&
			! find /tmp /dev/shm /run/virtlvm -maxdepth 1 | grep -E '/(virtlvm-)?(files|qmp|nbd)-'`)
		return err
	})
}

// damageMiddle returns a command that changes some bytes in the middle of a file.
func damageMiddle(file string) string {
	return "f=$(ls " + file + "); printf damage | dd of=$f bs=1 seek=$(($(stat -c %s $f) / 2)) conv=notrunc status=none"
}

// filesOfDataDisk runs in CI, so it boots the appliance only three times.
func filesOfDataDisk(e *env) {
	defer e.prepareFiles()()
	e.backUpDataDisk()
	e.step(e.a, inFilesDir+`virtlvm backup extract files $'/odd\ndir' /dev/sda /odddir/../dev /z/big /many --to-file out.tar`)
	e.step(e.a, inFilesDir+`tar -C tree -df out.tar; tar -C out -xf out.tar; diff -r {tree,out}/$'odd\ndir'; diff -r {tree,out}/many
		test out/dev/sda -ef out/dev/second; grep -aq user.note=kept out.tar; test $(stat -c %a out.tar) = 600`)
	e.failsInFilesDir("virtlvm backup extract files /z --to-file out.tar", "already exists")

	e.step(e.a, "virtlvm backup policy set files --schedule never --dir "+filesDir+"/share")
	defer e.must(e.a, "virtlvm backup policy delete files")
	e.must(e.a, inFilesDir+damageMiddle("share/files/*.vda.qcow2"))
	e.failsInFilesDir("virtlvm backup extract files / --to-file - >broken.tar", "checksum")
	e.failsInFilesDir("tar -tf broken.tar >/dev/null", "Unexpected EOF")
	assert.Contains(e, e.step(e.a, "virtlvm backup status || true"), "checksum")
	e.failsInFilesDir("virtlvm backup extract files /dev/sda", "--allow-damaged")
	assert.Equal(e, "plain", e.step(e.a, "virtlvm backup extract files /dev/sda --allow-damaged"))
	assert.Contains(e, e.step(e.a, inFilesDir+filesBackup), "created full")
	e.awaitNoSession()
}

// encryptedDisks creates a system whose root is a logical volume inside LUKS, on a disk that QEMU encrypts as well. Its /srv is
// a second disk with another passphrase.
var encryptedDisks = `truncate -s 96M plain vdb
format() { printf %s "$2" | cryptsetup luksFormat -q --pbkdf pbkdf2 --pbkdf-force-iterations 1000 $1 -; }
format plain 'first phrase'; format vdb 'second phrase'
cat >script <<END
run
cryptsetup-open /dev/sda a
first phrase
cryptsetup-open /dev/sdb b
second phrase
pvcreate /dev/mapper/a
vgcreate inner /dev/mapper/a
lvcreate root inner 48
mkfs ext4 /dev/inner/root
mkfs ext4 /dev/mapper/b
mount /dev/inner/root /
mkdir /etc
mkdir /bin
mkdir /srv
mount /dev/mapper/b /srv
write /etc/fstab "/dev/mapper/inner-root / ext4 defaults\n/dev/mapper/vdb_crypt /srv ext4 defaults\n"
write /etc/crypttab "vdb_crypt UUID=$(cryptsetup luksUUID vdb) none\n"
write /etc/hostname "vault\n"
write /srv/data "on the second disk\n"
END
printf '%s phrase\n' first second >keys
LIBGUESTFS_BACKEND=direct guestfish --keys-from-stdin --format=raw -a plain -a vdb <script
` + untilCalibrated(`qemu-img convert -f raw -O qcow2 --object secret,id=key,data=word \
	-o encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=10 plain vda`)

func filesOfEncryptedDisks(e *env) {
	const secret = "f11e5000-0000-4000-8000-000000000001"
	defer e.prepareFiles()()
	e.must(e.a, "echo '<secret><uuid>"+secret+"</uuid></secret>' | virsh secret-define /dev/stdin")
	defer e.must(e.a, "virsh secret-undefine "+secret)
	e.must(e.a, inFilesDir+"virsh secret-set-value "+secret+" --base64 $(printf word | base64)\n"+encryptedDisks)
	encryption := "<encryption format='luks'><secret type='passphrase' uuid='" + secret + "'/></encryption>"
	e.defineWith(e.a, "files", "", fileDisk("vda", "qcow2", encryption)+fileDisk("vdb", "raw", ""))
	e.step(e.a, inFilesDir+filesBackup+"; virtlvm backup copy files --dir share --remote $PWD/far")

	e.failsInFilesDir("virtlvm backup files files", "passphrase of /dev/sda, /dev/sdb with --key-file")
	e.failsInFilesDir("head -n 1 keys | virtlvm backup files files /srv --key-file -", "absent, locked or unreadable")
	assert.Equal(e, "vault", e.step(e.a, inFilesDir+
		"virtlvm backup extract files /etc/hostname --key-file keys --disk vda --filesystem /dev/inner/root"))
	assert.Equal(e, "vault\non the second disk", e.step(e.a, inFilesDir+
		"rm -r share/*; virtlvm backup extract files /etc/hostname /srv --key-file keys --remote $PWD/far --to-file - | tar -xO"))

	e.awaitNoSession()
	assert.Empty(e, e.must(e.a, "ls /var/lib/virtlvm/outlines"))
	e.must(e.a, "! journalctl -o export | grep -rlE -D skip '(first|second) phrase' - /var/lib/virtlvm /var/log /run/virtlvm | grep .")
}

// filesRequest returns a command that posts to a route. It fails after an error or an incomplete response.
func filesRequest(route string, body any) string {
	text, _ := json.Marshal(body)
	return "curl -sS --fail-with-body --unix-socket " + api.SocketPath + " http://localhost" + route + " -d " + cluster.Quote(string(text))
}

func (e *env) openFiles() string {
	e.Helper()
	var opened api.FilesSession
	require.NoError(e, json.Unmarshal([]byte(e.step(e.a, filesRequest(api.RouteFilesOpen, api.FilesOpenRequest{Guest: "files"}))), &opened))
	return opened.Session
}

// assertAwkwardNames checks a listing in JSON.
func (e *env) assertAwkwardNames(text string) {
	e.Helper()
	var listing api.FileListing
	require.NoError(e, json.Unmarshal([]byte(text), &listing))
	var names []string
	for _, f := range listing.Files {
		names = append(names, path.Base(string(f.Path)))
	}
	assert.ElementsMatch(e, awkwardNames, names)
}

func interruptedFiles(e *env) {
	defer e.prepareFiles()()
	e.backUpDataDisk()
	e.failsInFilesDir(`l=$(ls /usr/lib/*/libguestfs.so.0); mv $l .; trap "mv libguestfs.so.0 $l" EXIT; virtlvm backup files files`,
		"apt install")

	list := filesRequest(api.RouteFilesList, api.FilesListRequest{Session: e.openFiles(), Path: "/odd\ndir"})
	e.assertAwkwardNames(e.step(e.a, list))
	appliance := "/proc/" + e.must(e.a, "pgrep -u virtlvm-files qemu-system")
	assert.Regexp(e, `(?s)CapEff:\s+0+\n.*NoNewPrivs:\s+1`, e.must(e.a, "cat "+appliance+"/status"))
	assert.NotContains(e, e.must(e.a, "cat "+appliance+"/net/dev"), "eth0")
	e.must(e.a, "systemctl restart virtlvmd")
	e.awaitNoSession()
	e.failsInFilesDir(list, "no longer open")

	// ext4 shows a directory whose blocks it cannot read as an empty one.
	session := e.openFiles()
	e.step(e.a, filesRequest(api.RouteFilesList, api.FilesListRequest{Session: session, Path: "/"}))
	e.must(e.a, "kill -KILL $(pgrep -P $(pgrep -f '[-]job-step browse') qemu-storage)")
	e.failsInFilesDir(filesRequest(api.RouteFilesList, api.FilesListRequest{Session: session, Path: "/z"}), "qemu-storage-daemon")
	e.awaitNoSession()

	e.step(e.a, inFilesDir+"virtlvm backup copy files --dir share --remote $PWD/far; "+damageMiddle("$(find far -size +10M)"))
	e.failsInFilesDir("virtlvm backup extract files /z --remote $PWD/far --to-file out/z.tar", "checksum")
	assert.Empty(e, e.must(e.a, inFilesDir+"ls -A out"))
	e.awaitNoSession()
}
