package gueststate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"virtlvm/internal/base/atomicfile"
)

// Receipt records what the latest transfer delivered for a guest. It prevents a repeated request from replacing
// state that the guest has changed since.
type Receipt struct {
	Transfer string            `json:"transfer"`
	Digests  map[string]string `json:"digests"` // by Location.Name
}

// ReadReceipt returns the receipt of a transfer. It is empty if the transfer has delivered nothing.
func ReadReceipt(file, transfer string) (Receipt, error) {
	var r Receipt
	data, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return r, fmt.Errorf("cannot read %s: %w", file, err)
	}
	if r.Transfer != transfer || r.Digests == nil {
		r = Receipt{transfer, map[string]string{}}
	}
	return r, nil
}

// Write stores the receipt durably.
func (r Receipt) Write(file string) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := makeDir(filepath.Dir(file)); err != nil {
		return err
	}
	return atomicfile.Write(file, data, 0o600)
}
