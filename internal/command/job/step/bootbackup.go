package step

import (
	"context"
	"encoding/json"
	"os"
	"time"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/qemuimg"
)

// BootBackup is a step that boots a backup. Its last line of output is a BootResult.
type BootBackup struct {
	Dir string `json:"dir"`
	ID  string `json:"id"`
	// Definition is the path of the test guest's XML.
	Definition string        `json:"definition"`
	Timeout    time.Duration `json:"timeout"`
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
	r := backupdir.Repo{FS: h.Files, Path: s.Dir}
	defer h.share(ctx, r)()
	doc, err := os.ReadFile(s.Definition)
	if err == nil { // a prune may have come first
		_, err = r.Checker(backupdir.Headers).Open(ctx, s.ID)
	}
	if err != nil {
		return err
	}
	qemuimg.Announce(h.Stdout, "booting", 0)
	boot, err := h.Libvirt.TryBoot(ctx, string(doc), s.Timeout)
	if err != nil {
		return err
	}
	result := BootResult{Agent: boot.Agent, Stopped: boot.Stopped}
	if boot.Screen == nil {
		result.NoScreenshot = "libvirt could not capture the screen"
	} else if result.Screenshot, err = r.SaveScreenshot(ctx, s.ID, boot.Screen); err != nil {
		result.Screenshot, result.NoScreenshot = "", err.Error()
	}
	return json.NewEncoder(h.Stdout).Encode(result)
}
