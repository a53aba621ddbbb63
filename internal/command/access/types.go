// Package access implements access.grant and access.revoke. The list of grants is a query in service/delegation.
//
// Steps of both:
//  1. Finish locks the cluster's record, which it creates if necessary.
//  2. It applies the request to the grants that it finds there, and stores them.
//  3. A revocation has all hosts close the consoles that have lost their grant.
//
// Commit point: the write of the record.
//
// After a crash: the record has either the old grants or the new ones. A restarted daemon repeats Finish. After a restart of the
// host, the command only reports whether its request is in effect. Without step 3, each console ends at its next periodic check.
package access

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{Name: api.KindAccessGrant, Access: deps.Root("grant access"), Kind: grant{base{d}}.declare(), Recovery: deps.OnlyMetadata},
		{Name: api.KindAccessRevoke, Access: deps.Root("revoke access"), Kind: revoke{base{d}}.declare(), Recovery: deps.OnlyMetadata},
	}
}

// base is what the command types share.
type base struct{ deps.Deps }

// read returns all grants.
func (k base) read(ctx context.Context) ([]api.Grant, error) {
	if _, err := k.SharedVGs().OpenVGs(ctx); err != nil { // without them, the record would seem not to exist
		return nil, err
	}
	return guestcheck.Grants(ctx, k.Records(), k.Engine)
}

// update is steps 1 and 2, for the command with a key.
func (k base) update(ctx context.Context, key string, change func([]api.Grant) []api.Grant) error {
	if _, err := k.read(ctx); err != nil { // a record in a missing VG must not get a rival
		return err
	}
	vgs, err := k.SharedVGs().OpenVGs(ctx)
	if err != nil {
		return err
	}
	return access.Update(ctx, k.Records(), key, vgs, change)
}

// targets keeps the commands of this host for one group apart.
func targets(group string) []command.Target {
	return []command.Target{command.GuestTarget("grants of "+group+" in the cluster", "group "+group)}
}

func objectOf(g api.Grant) command.Object {
	return command.Object{Name: "grant of group " + g.Group + " for tag " + g.Tag}
}
