import type { ReactNode } from "react";
import type { TreeNode } from "../forest.ts";

interface Props<T> {
  nodes: TreeNode<T>[];
  render: (item: T) => ReactNode;
}

function branches<T extends { name: string }>({ nodes, render }: Props<T>) {
  return nodes.map(({ item, children }) => (
    <li key={item.name}>
      {render(item)}
      {children.length > 0 && <ul>{branches({ nodes: children, render })}</ul>}
    </li>
  ));
}

export function Tree<T extends { name: string }>(props: Props<T>) {
  return <ul className="tree">{branches(props)}</ul>;
}
