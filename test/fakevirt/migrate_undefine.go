package fakevirt

import (
	"context"
	"errors"
	"os"
	"path/filepath"
)

// Active reports whether a guest is running.
func (h *Host) Active(name string) (bool, error) {
	_, found, err := h.readStatus(name)
	return found, err
}

// UndefineStopped removes the definition of a guest unless it is running. Its NVRAM and TPM state remain.
func (h *Host) UndefineStopped(ctx context.Context, name string) error {
	return h.withGuest(ctx, name, func() error {
		if active, err := h.Active(name); active || err != nil {
			return errors.Join(err, errors.New("it has been started"))
		}
		return os.Remove(filepath.Join(h.definitions(), name+".xml"))
	})
}
