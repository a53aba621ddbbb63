package node

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/task"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/service/discards"
)

// Discards finds the guests with harmful discard settings.
func (n *Node) Discards() discards.Host {
	return discards.Host{Ports: n.discardPorts, LiveHosts: n.LiveHosts}
}

func (n *Node) discardPorts() discards.Ports {
	d := n.Deps()
	return discards.Ports{
		Local: d.Local(), Registry: d.Registry, Editor: d.Editor(), QEMUs: deps.QEMUsOf(d), Commands: d.Commands, Now: d.Now,
		MetadataDir: d.Dirs.Metadata,
	}
}

// removeDiscards runs the DiscardRemover.
func (n *Node) removeDiscards() func(context.Context) {
	return task.Delay(discards.Settle, task.Repeat(n.DiscardRemover().Pass, nil))
}

// DiscardRemover removes those settings from registered guests.
func (n *Node) DiscardRemover() *discards.Remover {
	return &discards.Remover{
		Host:   n.Discards(),
		Uptime: n.Uptime,
		Event:  func(guest, text string) { n.Engine.Health.Event(api.EventGuest, guest, text) },
	}
}
