package backupdir_test

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/test/backupfixture"
)

// unconfined lets qemu-img write to a file in place of a volume. Not every file system for temporary files has direct I/O.
func unconfined() *hostfile.FS {
	return &hostfile.FS{Exec: func(ctx context.Context, argv []string, _, stderr io.Writer) int {
		argv[len(argv)-1] = strings.Replace(argv[len(argv)-1], `"cache.direct":true`, `"cache.direct":false`, 1)
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Stderr = stderr
		_ = cmd.Run()
		wasKilled := ctx.Err() != nil && (cmd.ProcessState == nil || !cmd.ProcessState.Exited())
		if wasKilled { // like the real runner, it keeps the code of a program that has exited before the signal
			return 0
		}
		return cmd.ProcessState.ExitCode()
	}}
}

// addInterleaved adds a full backup of 2 MiB, and an increment that has replaced every other cluster.
func addInterleaved(t *testing.T, s *backupfixture.Series) (full, increment string) {
	const clusters = 32
	s.Disk.VirtualSize = clusters << 16
	s.Writes = []backupfixture.Write{{Blocks: clusters, Pattern: 1}}
	full = s.Add(t, 1)[0]
	s.Writes = nil
	for n := 0; n < clusters; n += 2 {
		s.Writes = append(s.Writes, backupfixture.Write{Block: n, Blocks: 1, Pattern: 2})
	}
	return full, s.Add(t, 1)[0]
}

// restoreThin restores a backup to a new qcow2 image, and returns the options that open it.
func restoreThin(t *testing.T, s *backupfixture.Series, id string) (options string, _ error) {
	b, err := s.Checker(backupdir.Structure).Open(t.Context(), id)
	require.NoError(t, err)
	path := t.TempDir() + "/thin"
	create := []string{"create", "--object=secret,id=key,data=" + s.Key, "-f", "qcow2", path, fmt.Sprint(s.Disk.VirtualSize)}
	options = "driver=qcow2,file.filename=" + path
	if s.Disk.Encrypted() {
		create = append(create, "-o", "encrypt.format=luks,encrypt.iter-time=1,encrypt.key-secret=key")
		options += ",encrypt.key-secret=key"
	}
	out, err := exec.Command("qemu-img", create...).CombinedOutput()
	require.NoError(t, err, "%s", out)

	reader := backupdir.Reader{FS: unconfined(), Secrets: s, Progress: io.Discard, CanExport: true}
	return options, reader.CopyToDevice(t.Context(), backupdir.Source{Repo: s.Repo, Chain: b.Chains[0]}, path, "qcow2")
}

func TestRestoreOfAChainIsContiguous(t *testing.T) {
	for _, kind := range []string{"plain", "compressed", "encrypted"} {
		t.Run(kind, func(t *testing.T) {
			s := newSeries(t)
			s.Compress = kind == "compressed"
			if kind == "encrypted" {
				s.Disk.Encryption = api.Encryption{Format: "luks", UUID: "1"}
			}
			_, id := addInterleaved(t, s)
			options, err := restoreThin(t, s, id)
			require.NoError(t, err)
			s.Matches(t, id, options)

			list := func(out io.Writer) error {
				cmd := exec.Command("qemu-img", "map", "--object=secret,id=key,data="+s.Key, "--output=json", "--image-opts", options)
				cmd.Stdout = out
				return cmd.Run()
			}
			var extents int
			require.NoError(t, qemuimg.EachExtent(list, func(qemuimg.Extent) error {
				extents++
				return nil
			}))
			assert.Equal(t, 1, extents)
		})
	}
}

func TestRestoreThroughAnExportNamesTheCause(t *testing.T) {
	t.Run("passphrase", func(t *testing.T) {
		s := newSeries(t)
		s.Disk.Encryption = api.Encryption{Format: "luks", UUID: "1"}
		_, id := addInterleaved(t, s)
		s.Key = "wrong"
		_, err := restoreThin(t, s, id)
		assert.Regexp(t, "cannot read disk vda: .*Invalid password", err)
	})
	for _, damaged := range []string{"visible", "hidden"} {
		t.Run(damaged+" damage", func(t *testing.T) {
			s := newSeries(t)
			full, id := addInterleaved(t, s)
			if damaged == "hidden" {
				s.Writes = []backupfixture.Write{{Block: 31, Blocks: 1, Pattern: 3}}
				id = s.Add(t, 1)[0]
			}
			image := s.Image(full, "vda").Path
			backupfixture.Flip(t, image)
			_, err := restoreThin(t, s, id)
			assert.ErrorContains(t, err, image+" is damaged")
		})
	}
}
