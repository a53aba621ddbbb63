package backupdir

import "context"

// verifyModified verifies those images of a backup that may have been modified. It is meant for jobs.
func (r Repo) verifyModified(ctx context.Context, b Backup) error {
	for _, l := range r.modified(ctx, b, memo[int64]{}) {
		if err := r.verifyImage(ctx, l); err != nil {
			return r.mark(ctx, l.name(), err)
		}
	}
	return nil
}

// modified returns the images that are no older than every manifest of their chain from theirs
// onwards. Whoever wrote one of those had verified the images that were modified until then.
func (r Repo) modified(ctx context.Context, b Backup, times memo[int64]) (all []Link) {
	for _, chain := range b.Chains {
		var checked int64
		for _, l := range chain.Images {
			written, err := times.get(l.ID, func() (int64, error) {
				f, err := r.stat(ctx, l.ID+manifestSuffix)
				return f.Modified, err
			})
			if err == nil { // a retired backup has no manifest, and an unreadable one vouches for nothing
				checked = max(checked, written)
			}
			if l.File.Modified >= checked {
				all = append(all, l)
			}
		}
	}
	return all
}
