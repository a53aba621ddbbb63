package main

import (
	"context"
	"fmt"
	"strings"
)

// acceptedCommits returns HEAD, followed by its ancestors back to since, which may be empty.
func acceptedCommits(ctx context.Context, since string) ([]string, error) {
	args := []string{"git", "rev-parse", "HEAD"}
	if since != "" {
		if _, err := output(ctx, "git", "merge-base", "--is-ancestor", since, "HEAD"); err != nil {
			return nil, fmt.Errorf("%s is not an ancestor of HEAD: %w", since, err)
		}
		args = []string{"git", "rev-list", "--topo-order", "HEAD", "--not", since + "^@"}
	}
	out, err := output(ctx, args...)
	return strings.Fields(out), err
}

// checkTree fails unless the tree is exactly the commit for which results are recorded.
func checkTree(ctx context.Context, commit string) error {
	changed, err := output(ctx, "git", "diff", "--name-only", commit)
	if err != nil {
		return err
	}
	added, err := output(ctx, "git", "ls-files", "--others", "--exclude-standard")
	if err != nil {
		return err
	}
	if files := strings.Fields(changed + added); len(files) > 0 {
		return fmt.Errorf("%s differs from commit %.12s; commit or remove the changes, or verify in another worktree", files[0], commit)
	}
	return nil
}
