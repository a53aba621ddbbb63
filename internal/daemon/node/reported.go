package node

import (
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/reported"
)

func (n *Node) reportedDefinitions() reported.Store { return reported.In(n.Config().Paths.StateDir) }

// DefinitionReporter returns what tells the other hosts about the guests of this one.
func (n *Node) DefinitionReporter() *reported.Reporter {
	return &reported.Reporter{
		Host: n.Host, Dir: n.Config().Paths.Definitions, Peers: n.Peers, Uptime: n.Uptime, LiveHosts: n.Engine.Cluster.LiveHosts,
		Copies: func() ([]lookup.Copy, error) { return n.Deps().Local().Copies(lookup.Query{}) },
	}
}
