package step

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/libvirt/rpc"
)

// BootBackup is a step that boots a backup. Its last line of output is a BootResult.
type BootBackup struct {
	Dir string `json:"dir"`
	ID  string `json:"id"`
	// Overlays are the disks of the test guest that need the newest images of their chain.
	Overlays []BackupOverlay `json:"overlays,omitempty"`
	// Download, if set, first fills the disks of the test guest from a remote. Dir is then only an outline.
	Download *RestoreBackup `json:"download,omitempty"`
	// Screenshot is set with Download. It is the path for the picture, without its extension.
	Screenshot string `json:"screenshot,omitempty"`
	// Definition is the path of the test guest's XML.
	Definition string        `json:"definition"`
	Timeout    time.Duration `json:"timeout"`
	Agent      bool          `json:"agent,omitempty"` // is expected
	// Turn is the path of a lock that the tests of a host take one after the other. A guest takes its memory only as it
	// uses it, so what is available says nothing while another test runs.
	Turn   string `json:"turn,omitempty"`
	Memory int64  `json:"memory,omitempty"` // bytes
	// Root is the prefix of /proc. It is empty on a real host.
	Root string `json:"root,omitempty"`
}

// BootResult is what BootBackup has observed.
type BootResult struct {
	Agent      bool   `json:"agent,omitempty"`
	Stopped    bool   `json:"stopped,omitempty"`
	Screenshot string `json:"screenshot,omitempty"` // a path
	// NoScreenshot is the reason if there is none.
	NoScreenshot string `json:"no_screenshot,omitempty"`
}

// Step returns the command line.
func (s *BootBackup) Step() []string { return commandLine("test-backup", s) }

func (s *BootBackup) run(ctx context.Context, h Host) error {
	h.useShare(0)
	if s.Download != nil { // before the turn, because it can take hours
		if err := s.Download.run(ctx, h); err != nil {
			return err
		}
	}
	if s.Turn != "" {
		end, err := s.awaitTurn(ctx, h)
		if err != nil {
			return err
		}
		defer end()
	}
	if s.Download != nil {
		return s.bootDownloaded(ctx, h)
	}
	r := backupdir.Repo{FS: h.Files, Path: s.Dir}
	unlock, err := h.share(ctx, r)
	if err != nil {
		return err
	}
	defer unlock()
	doc, err := os.ReadFile(s.Definition)
	if err == nil { // a prune may have come first
		_, err = r.Checker(backupdir.Headers).Open(ctx, s.ID)
	}
	if err != nil {
		return err
	}
	if err := h.fillOverlays(ctx, backupdir.Source{Repo: r}, s.ID, s.Overlays); err != nil {
		return err
	}
	qemuimg.Announce(h.Stdout, "booting", 0)
	boot, err := h.Libvirt.TryBoot(ctx, string(doc), s.Timeout)
	hasFailed := boot.Stopped || (s.Agent && !boot.Agent)
	if err != nil || hasFailed { // QEMU has read the files without their checksums
		qemuimg.Announce(h.Stdout, "verifying checksums", 0)
		err = errors.Join(err, r.Checker(backupdir.Contents).Verify(ctx, []string{s.ID}))
	}
	if err != nil {
		return err
	}
	result := resultOf(boot, func(picture []byte) (string, error) { return r.SaveScreenshot(ctx, s.ID, picture) })
	return json.NewEncoder(h.Stdout).Encode(result)
}

// bootDownloaded boots disks that were verified while they were copied.
func (s *BootBackup) bootDownloaded(ctx context.Context, h Host) error {
	doc, err := os.ReadFile(s.Definition)
	if err != nil {
		return err
	}
	qemuimg.Announce(h.Stdout, "booting", 0)
	boot, err := h.Libvirt.TryBoot(ctx, string(doc), s.Timeout)
	if err != nil {
		return err
	}
	return json.NewEncoder(h.Stdout).Encode(resultOf(boot, s.saveScreenshot))
}

func (s *BootBackup) saveScreenshot(picture []byte) (string, error) {
	path := s.Screenshot + backupdir.ScreenshotSuffix(picture)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return "", err
	}
	return path, atomicfile.Write(path, picture, 0o600)
}

// resultOf describes a boot. save stores its screen, and returns the path.
func resultOf(boot rpc.Boot, save func(picture []byte) (string, error)) BootResult {
	result := BootResult{Agent: boot.Agent, Stopped: boot.Stopped}
	if boot.Screen == nil {
		result.NoScreenshot = "libvirt could not capture the screen"
		return result
	}
	path, err := save(boot.Screen)
	if err != nil {
		result.NoScreenshot = err.Error()
		return result
	}
	result.Screenshot = path
	return result
}

// awaitTurn waits for the other tests of this host, and then checks its memory.
func (s *BootBackup) awaitTurn(ctx context.Context, h Host) (end func(), err error) {
	qemuimg.Announce(h.Stdout, "waiting for another test", 0)
	var f hostfile.File
	if err = os.WriteFile(s.Turn, nil, 0o600); err == nil {
		f, err = h.Files.Stat(ctx, s.Turn)
	}
	if err == nil {
		end, err = h.Files.Lock(ctx, f, true)
	}
	if err != nil {
		return nil, err
	}
	if memory, err := placement.ReadMemory(s.Root); err == nil && memory.Free < s.Memory {
		end()
		return nil, fmt.Errorf("it needs %s of memory, but only %s is available now; repeat the command",
			api.FormatSize(s.Memory), api.FormatSize(memory.Free))
	}
	return end, nil
}
