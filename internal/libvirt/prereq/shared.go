package prereq

import (
	"context"
	"errors"
	"io/fs"

	"virtlvm/internal/api"
)

// SharesWith reports whether another host sees the very file or directory that this host has at a path of a guest's state.
func (h Host) SharesWith(ctx context.Context, peers api.Caller, host, uuid, path string) (bool, error) {
	file, err := h.stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	// The guest may be writing, so the time need not match. If it does, the type of the file system does not matter.
	whileWritten := file
	whileWritten.Modified = 0
	unchanged := file
	unchanged.Local = false
	needs := []Need{{Type: State, Name: path, File: whileWritten}, {Type: State, Name: path, File: unchanged}}
	answer, err := Call.Do(ctx, peers, host, Query{UUID: uuid, Needs: needs})
	return len(answer.Shared) > 0, err
}
