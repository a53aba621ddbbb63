package domain

import (
	"fmt"
	"strings"
)

// TPMBlocker explains why a live migration would overwrite the TPM state of a guest, or returns "". For state in a single file,
// libvirt has swtpm_setup format that file on the destination before any memory moves (qemuTPMEmulatorBuildCommand). That
// destroys the state of the source if the file is a block device or on a shared file system. A directory is left alone.
func (r *Resolver) TPMBlocker(d *Domain) string {
	for _, tpm := range d.TPMs {
		if tpm.Backend != "emulator" || tpm.SourceType != "file" {
			continue
		}
		_, isLV, _ := r.Resolve(Source{Path: tpm.SourcePath}) //nolint:errcheck // the start has reported an unresolved path
		isDevice := strings.HasPrefix(tpm.SourcePath, "/dev/") && !strings.HasPrefix(tpm.SourcePath, "/dev/shm/")
		if isLV || isDevice || r.Shared(tpm.SourcePath) {
			return TPMOverwritten(tpm.SourcePath)
		}
	}
	return ""
}

// TPMOverwritten is the reason of TPMBlocker for the state at a path.
func TPMOverwritten(path string) string {
	return fmt.Sprintf("libvirt would overwrite the shared TPM state %s at the start of a live migration; "+
		"shut down the guest to move it", path)
}
