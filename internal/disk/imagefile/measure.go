package imagefile

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"virtlvm/internal/base/run"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

// DataSize returns an upper bound for the guest data in this layer of a disk, once it is copied to a qcow2 image with
// the given cluster size. It fails for an encrypted image.
func (i Image) DataSize(ctx context.Context, fs *hostfile.FS, cluster int64) (int64, error) {
	args := slices.Insert(i.args("measure"), 1, "-U", "-O", storage.Qcow2, "-o", fmt.Sprint("cluster_size=", cluster))
	res, err := fs.Runner(i.Files()...).Run(ctx, run.Cmd{Name: "qemu-img", Args: args})
	if res.ExitCode > 0 {
		return 0, invalid(i.File, "cannot be measured: %s; check the image", firstMessage(string(res.Stderr)))
	}
	var answer struct {
		Required int64 `json:"required"`
	}
	if err == nil {
		err = json.Unmarshal(res.Stdout, &answer)
	}
	return answer.Required, err
}
