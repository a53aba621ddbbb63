//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/seed"
	"virtlvm/test/e2e/cluster"
)

// TestMaxima runs guests at the limits that virtlvm accepts.
func TestMaxima(t *testing.T) {
	minutes.run(t,
		scenario{"longest_texts", longestTexts, true},
		scenario{"largest_hardware", largestHardware, true},
		scenario{"longest_snapshot_chain", longestSnapshotChain, true},
		scenario{"longest_backup_chain", longestBackupChain, true},
		scenario{"encrypted_chains", encryptedChains, true},
	)
}

const maximaDir = "/srv/maxima"

// withMaximaDir creates the directory with an empty image, and returns a function that removes it and some guests.
func (e *env) withMaximaDir(guests ...string) (remove func()) {
	e.must(e.a, "mkdir -m 755 "+maximaDir+" && truncate -s 32M "+maximaDir+"/empty.raw")
	return func() {
		for _, guest := range guests {
			e.until(e.a, fmt.Sprintf("! virtlvm guest show %s || { virtlvm guest stop %[1]s --force; virtlvm guest delete %[1]s --yes; }",
				cluster.Quote(guest)))
		}
		e.must(e.a, "rm -rf "+maximaDir)
	}
}

func createSmall(guest string) string {
	return "virtlvm guest create " + guest + " --image " + maximaDir + "/empty.raw --vg vg_san --memory 64M --network none"
}

// exercise takes a guest that runs on A through the operations in which libvirt describes all of it.
func (e *env) exercise(guest string) {
	e.Helper()
	for _, command := range []string{
		"backup create GUEST --to-dir " + maximaDir, "backup create GUEST --to-dir " + maximaDir,
		"guest migrate GUEST --to-host kvm-b", "guest stop GUEST --force", "guest start GUEST --on kvm-a",
	} {
		e.step(e.a, "virtlvm "+strings.Replace(command, "GUEST", guest, 1))
	}
}

func longestTexts(e *env) {
	name := strings.Repeat("n-", 50) + strings.Repeat("é", 50)
	other := strings.Repeat("m", 200)
	defer e.withMaximaDir(name, other)()
	guest := cluster.Quote(name)
	options := " --uefi --tpm"
	for i := range api.MaxTags {
		options += fmt.Sprintf(" --tag %03d%s", i, strings.Repeat("語", 61))
	}
	for file, start := range map[string]string{"user-data": "#cloud-config", "network-config": "version: 2"} {
		e.must(e.a, fmt.Sprintf("{ echo '%s'; yes '# a comment'; } | head -c %d >%s/%s", start, seed.MaxText, maximaDir, file))
		options += " --" + file + " " + maximaDir + "/" + file
	}
	e.must(e.a, createSmall(guest)+options+" && virtlvm guest start "+guest+" --on kvm-a")
	snapshot := strings.Repeat("s", 200)
	e.step(e.a, "virtlvm snapshot create "+guest+" "+snapshot)
	e.exercise(guest)
	e.step(e.a, "virtlvm guest clone "+guest+" "+other+" --snapshot "+snapshot+" && virtlvm guest start "+other)
	e.step(e.a, "virtlvm snapshot revert "+guest+" --start --force --yes")
	e.step(e.a, "virtlvm backup test "+guest+" --dir "+maximaDir+" --boot-timeout 2s")
	e.step(e.a, "virtlvm guest stop "+guest+" --force && virtlvm backup restore "+guest+" --dir "+maximaDir+" --yes")
	e.step(e.a, "virtlvm guest start "+guest)
}

// largestHardware: whatever is accepted starts.
func largestHardware(e *env) {
	defer e.withMaximaDir("large")()
	e.must(e.a, createSmall("large"))
	accepted := func(command string, values ...string) {
		for _, value := range values {
			if _, err := e.a.Must(e.ctx, command+" "+value); err == nil {
				e.step(e.a, "virtlvm guest start large --on kvm-a && virtlvm guest stop large --force # with "+value)
				return
			}
		}
		require.Fail(e, "no value is accepted", command)
	}
	accepted("virtlvm guest set large --cpus", "4096", "1024", "288", "256", "255")
	e.must(e.a, "virtlvm guest set large --cpus 1")
	accepted("virtlvm guest attach large --size", "4194304T", "65536T", "2048T", "1024T", "256T", "64T", "8T")
}

// snapshotsUntilRefused returns the number of snapshots that a guest has accepted.
func (e *env) snapshotsUntilRefused(guest string) (n int) {
	for ; n < chain.MaxDepth; n++ {
		_, err := e.a.Must(e.ctx, fmt.Sprintf("virtlvm snapshot create %s s%d", guest, n))
		if err != nil {
			require.ErrorContains(e, err, "snapshot list "+guest)
			break
		}
	}
	return n
}

func longestSnapshotChain(e *env) {
	defer e.withMaximaDir("jobs")()
	e.must(e.a, createSmall("jobs")+" && virtlvm backup create jobs --to-dir "+maximaDir) // a bitmap nests deeper
	want := chain.MaxDepth
	if strings.HasPrefix(e.must(e.a, "virsh --version"), "11.") {
		want = chain.PortableDepth
	}
	require.Equal(e, want-1, e.snapshotsUntilRefused("jobs"))
	e.start(e.a, "jobs")
	require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, 7, 1<<20, 1<<20))
	e.exercise("jobs")
	e.step(e.a, "virtlvm volume resize jobs:vda --size +4M && virtlvm snapshot delete jobs s0 --yes")
	e.jobsHas("7")
}

// runsFromBackup tests and starts the latest backup of the guest jobs, which has a pattern.
func (e *env) runsFromBackup(pattern string) {
	e.step(e.a, "virtlvm backup test jobs --dir "+maximaDir+" --boot-timeout 2s")
	e.step(e.a, "virtlvm guest stop jobs --force && virtlvm backup restore jobs --dir "+maximaDir+" --start --yes")
	e.jobsHas(pattern)
	e.until(e.a, "! virtlvm volume list | grep restoring && ! virtlvm command list --state open | grep flatten")
	e.jobsHas(pattern)
	e.must(e.a, "! ls "+maximaDir+"/jobs/*.pin")
}

func longestBackupChain(e *env) {
	defer e.withMaximaDir("jobs")()
	e.must(e.a, createSmall("jobs"))
	for i := range backupdir.MaxDepth {
		write := fmt.Sprintf("-c 'write -P %d 1M 1M' -c 'write -P 1 %dk 4k'", i+1, 4096+64*i)
		if i == backupdir.MaxDepth-1 {
			write += " -c 'write -z 4M 128k'"
		}
		e.must(e.a, "virtlvm run jobs:vda -- qemu-io -f qcow2 "+write+" /dev/vg_san/jobs-vda && virtlvm backup create jobs --to-dir "+maximaDir)
	}
	require.Equal(e, "1", e.must(e.a, "virtlvm backup list jobs --dir "+maximaDir+" | grep -c ' full '"))
	e.start(e.a, "jobs")
	e.runsFromBackup(fmt.Sprint(backupdir.MaxDepth))
	e.must(e.a, "qemu-img compare -U -T none $(virsh -q domblklist jobs | grep -o '/dev/.*') $(ls "+maximaDir+"/jobs/*.qcow2 | tail -n 1)")
}

// encryptedChains: the key slots of an image nest as deeply as its bitmaps.
func encryptedChains(e *env) {
	const secret, key = "0b9e7a52-6f0e-4f0b-9d57-0c3a1e6b7f42", " --object secret,id=key,data=word "
	defer e.withMaximaDir("jobs")()
	for _, h := range []*cluster.Host{e.a, e.b} {
		e.must(h, fmt.Sprintf(`echo '<secret><uuid>%s</uuid></secret>' | virsh secret-define /dev/stdin &&
			virsh secret-set-value %[1]s --base64 "$(printf word | base64)"`, secret))
		defer e.must(h, "virsh secret-undefine "+secret)
	}
	e.must(e.a, "virtlvm volume create vg_san/jobs --size 48M")
	e.must(e.a, untilCalibrated("qemu-img create -f qcow2 -o encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=10"+
		key+"/dev/vg_san/jobs 32M"))
	e.defineWith(e.a, "jobs", "", fmt.Sprintf(`<disk type='block'><driver type='qcow2' cache='none'/><source dev='/dev/vg_san/jobs'>
		<encryption format='luks'><secret type='passphrase' uuid='%s'/></encryption></source><target dev='vda' bus='virtio'/></disk>`, secret))
	e.start(e.a, "jobs")
	for i := range chain.PortableDepth + 1 {
		require.NoError(e, e.a.WriteDisk(e.ctx, "jobs", 0, byte(i+1), 1<<20, 1<<20))
		e.must(e.a, "virtlvm backup create jobs --to-dir "+maximaDir)
	}
	e.runsFromBackup(fmt.Sprint(chain.PortableDepth + 1))
}
