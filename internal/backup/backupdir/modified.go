package backupdir

import (
	"cmp"
	"context"
)

// VerifyModified verifies the checksums of a backup if an image that it depends on is newer than its manifest. It is
// meant for jobs.
func (r Repo) VerifyModified(ctx context.Context, id string) error {
	manifest, statErr := r.stat(ctx, id+manifestSuffix)
	b, err := r.Checker(Headers).Open(ctx, id)
	if err = cmp.Or(statErr, err); err != nil {
		return err
	}
	for _, chain := range b.Chains {
		for _, image := range chain.Images {
			if image.File.Modified >= manifest.Modified {
				_, err := r.Checker(Contents).Open(ctx, id)
				return err
			}
		}
	}
	return nil
}
