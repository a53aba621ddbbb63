package step

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
)

// virtioInstalled is the only evidence of success that all versions of virt-v2v-in-place give. They also exit with 0
// if they have no drivers for the guest.
const virtioInstalled = "This guest has virtio drivers installed"

type convertGuest struct {
	Program string `json:"program"`
	Domain  string `json:"domain"`
}

// ConvertStep returns a step that installs virtio drivers on the disks of a libvirt definition. program is
// virt-v2v-in-place. After a failure, the content of the disks is undefined.
func ConvertStep(program, domain string) []string {
	return commandLine("v2v", &convertGuest{program, domain})
}

func (s *convertGuest) run(ctx context.Context, h Host) error {
	var stdout, stderr strings.Builder
	// The direct backend keeps libguestfs's helper guest away from libvirt and its hook.
	argv := []string{"env", "LIBGUESTFS_BACKEND=direct", s.Program, "--root", "single", "-i", "libvirtxml", hostfile.SecretRef}
	code, err := h.Files.RunWithSecret(ctx, nil, []byte(s.Domain), argv, &stdout, &stderr)
	switch {
	case err != nil || ctx.Err() != nil:
		return errors.Join(ctx.Err(), err)
	case code != 0:
		return fmt.Errorf("virt-v2v failed with exit code %d: %s; correct this, or omit --convert", code, v2vError(stderr.String()))
	case !strings.Contains(api.OneLine(stdout.String()+stderr.String()), virtioInstalled):
		return errors.New("virt-v2v found no virtio drivers for the guest; for Windows, install virtio-win on this host, or omit --convert")
	}
	return nil
}

// v2vError returns the first paragraph of the error message, without the warnings before it.
func v2vError(stderr string) string {
	if _, message, found := strings.Cut(stderr, ": error: "); found {
		stderr, _, _ = strings.Cut(message, "\n\n")
	}
	return strings.TrimSuffix(api.OneLine(stderr), ".")
}
