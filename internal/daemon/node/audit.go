package node

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/daemon/server"
	"virtlvm/internal/service/audit"
)

func (n *Node) newAudit() *audit.Libvirt {
	paths := n.Config().Paths
	log := audit.New(audit.Options{
		Host: n.Host, Dir: model.DirAudit.Path(paths.StateDir), Proc: paths.Proc, Peers: n.Peers, Now: n.Now, Log: n.Log,
		Cluster: n.Engine.Cluster, Publish: n.PublishAudit, Users: n.volumeUsers, Identify: n.identify,
		Keep:     func() time.Duration { return n.Settings.Retention().KeepAudit },
		Commands: func() audit.Commands { return n.Commands() },
	})
	return &audit.Libvirt{Log: log, Restarting: n.Registry.Restarting, Leaving: func(uuid string) bool {
		peer, _ := n.Engine.History.Outgoing(uuid)
		return peer != ""
	}}
}

// volumeUsers is audit.Options.Users.
func (n *Node) volumeUsers(ctx context.Context, volumes []string) (guests []string, _ error) {
	all, err := n.Deps().Lookup().Everywhere(ctx, lookup.Query{Brief: true})
	for _, c := range all.Copies {
		if slices.ContainsFunc(c.Disks, func(d lookup.Disk) bool { return slices.Contains(volumes, d.Top()) }) {
			guests = append(guests, c.Name)
		}
	}
	return guests, err
}

// identify is audit.Options.Identify.
func (n *Node) identify(ctx context.Context, name string, askOthers bool) (string, error) {
	guests := n.Deps().Lookup()
	defined, err := guests.Defined(name)
	if defined != nil {
		return defined.UUID, nil
	}
	if !askOthers {
		return "", err
	}
	current, err := guests.CurrentCopies(ctx, name)
	if len(current) != 1 {
		return "", err
	}
	return current[0].UUID, nil
}

// auditingEngine records what libvirt does.
type auditingEngine struct {
	server.Engine
	audit *audit.Libvirt
}

func (e auditingEngine) Hook(ctx context.Context, call api.HookCall) api.HookVerdict {
	return e.audit.Hook(ctx, call, func() api.HookVerdict { return e.Engine.Hook(ctx, call) })
}

// Auditing returns an engine whose verdicts enter the audit log.
func (n *Node) Auditing(e server.Engine) server.Engine { return auditingEngine{e, n.Audit} }
