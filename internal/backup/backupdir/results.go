package backupdir

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
)

// Each result has a file of its own, because the manifest never changes for one, and several commands can report at once.
const (
	verifiedSuffix = ".verified"
	testedSuffix   = ".tested"
	resultVersion  = 1
)

type result struct {
	Version int `json:"version"`
	api.BootTest
}

func (r Repo) storeResult(ctx context.Context, name string, t api.BootTest) error {
	if err := r.checkNotNewer(ctx, name); err != nil {
		return err
	}
	data, err := json.Marshal(result{resultVersion, t})
	if err != nil {
		return err
	}
	return r.replace(ctx, name, append(data, '\n'))
}

// checkNotNewer fails if a result must not be replaced.
func (r Repo) checkNotNewer(ctx context.Context, name string) error {
	data, err := r.read(ctx, name, MaxManifest)
	if notFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := jsondoc.CheckVersion(data, resultVersion); errors.Is(err, jsondoc.ErrNewer) {
		return fmt.Errorf("cannot write %s: %w", r.path(name), err)
	}
	return nil
}

// loadResult returns nil for a file that is missing or unreadable.
func (r Repo) loadResult(ctx context.Context, name string) *api.BootTest {
	data, err := r.read(ctx, name, MaxManifest)
	if err != nil {
		return nil
	}
	var stored result
	if jsondoc.Decode(data, resultVersion, &stored) != nil {
		return nil
	}
	return &stored.BootTest
}

// SetVerified records that a backup was found intact.
func (r Repo) SetVerified(ctx context.Context, id string, now time.Time) error {
	return r.storeResult(ctx, id+verifiedSuffix, api.BootTest{Time: now.UTC(), Result: "intact"})
}

// Verified returns when a backup was last found intact, or zero.
func (r Repo) Verified(ctx context.Context, id string) time.Time {
	return cmp.Or(r.loadResult(ctx, id+verifiedSuffix), &api.BootTest{}).Time
}

// SetTest records the result of a backup's boot.
func (r Repo) SetTest(ctx context.Context, id string, t api.BootTest) error {
	return r.storeResult(ctx, id+testedSuffix, t)
}

// Test returns the result of a backup's last boot, or nil.
func (r Repo) Test(ctx context.Context, id string) *api.BootTest {
	return r.loadResult(ctx, id+testedSuffix)
}

// ScreenshotSuffix returns the file name extension for a picture from libvirt.
func ScreenshotSuffix(picture []byte) string {
	if bytes.HasPrefix(picture, []byte("P6")) {
		return ".ppm"
	}
	return ".png"
}

// SaveScreenshot stores the screen of a backup's test, and returns its path.
func (r Repo) SaveScreenshot(ctx context.Context, id string, picture []byte) (string, error) {
	name := id + ".screenshot" + ScreenshotSuffix(picture)
	return r.path(name), r.replace(ctx, name, picture)
}
