package backupdir

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"time"

	"virtlvm/internal/api"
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
	data, err := json.Marshal(result{resultVersion, t})
	if err != nil {
		return err
	}
	return r.replace(ctx, name, append(data, '\n'))
}

// loadResult returns nil for a file that is missing or unreadable.
func (r Repo) loadResult(ctx context.Context, name string) *api.BootTest {
	var stored result
	if data, err := r.read(ctx, name, MaxManifest); err != nil || json.Unmarshal(data, &stored) != nil || stored.Version != resultVersion {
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
