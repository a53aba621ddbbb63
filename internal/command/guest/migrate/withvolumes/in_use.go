package withvolumes

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"virtlvm/internal/disk/storage"
)

// inUse returns what belongs to the qcow2 image with an index in Plan.Images, or nil if the whole source is sent. The source
// cannot change, so the workspace keeps the answer for the following passes.
func (k Mover) inUse(ctx context.Context, w workspace, index int, img image) (*storage.InUse, error) {
	if img.Copy.Mirrored || img.Layer.Format != storage.Qcow2 {
		return nil, nil
	}
	path := w.file(fmt.Sprint("in-use-", index))
	var used storage.InUse
	if stored, err := os.ReadFile(path); err == nil && json.Unmarshal(stored, &used) == nil {
		return &used, nil
	}

	read := func(r storage.Range) ([]byte, error) { return k.readSource(ctx, img, r.Offset, r.Length) }
	intact, err := storage.Intact(read, img.Copy.Size)
	if err != nil || !intact {
		return nil, err
	}
	used, err = storage.ReadInUse(read, img.Copy.Size)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", img.name(), err)
	}
	encoded, err := json.Marshal(used)
	if err != nil {
		return nil, err
	}
	return &used, os.WriteFile(path, encoded, 0o600)
}
