package backupdir

import "context"

// VerifyModified verifies those images of a backup that may have been modified. It is meant for jobs.
func (r Repo) VerifyModified(ctx context.Context, b Backup) error {
	for _, l := range r.modified(ctx, b, memo[int64]{}) {
		if err := r.verifyImage(ctx, l); err != nil {
			return err
		}
	}
	return nil
}

// modified returns the images that are marked as damaged, or no older than every manifest of their chain from theirs
// onwards. Whoever wrote one of those had verified the images that were modified until then.
func (r Repo) modified(ctx context.Context, b Backup, times memo[int64]) (all []Link) {
	for _, chain := range b.Chains {
		var checked int64
		for _, l := range chain.Images {
			written, _ := times.get(l.ID, func() (int64, error) { // 0 for a retired backup
				f, err := r.stat(ctx, l.ID+manifestSuffix)
				return f.Modified, err
			})
			_, unmarked := r.stat(ctx, l.name()+damagedSuffix)
			if checked = max(checked, written); l.File.Modified >= checked || unmarked == nil {
				all = append(all, l)
			}
		}
	}
	return all
}
