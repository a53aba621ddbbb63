export interface TreeNode<T> {
  item: T;
  children: TreeNode<T>[];
}

/** Arranges items as trees. Every item appears once, even if its parent is missing or the parents form a cycle. */
export function forest<T extends { name: string }>(items: T[], parentOf: (item: T) => string | undefined): TreeNode<T>[] {
  const names = new Set(items.map((item) => item.name));
  const children = new Map<string | undefined, T[]>();
  for (const item of items) {
    const parent = names.has(parentOf(item) ?? "") ? parentOf(item) : undefined;
    const siblings = children.get(parent) ?? [];
    children.set(parent, siblings);
    siblings.push(item);
  }
  const grow = (item: T): TreeNode<T>[] =>
    names.delete(item.name) ? [{ item, children: (children.get(item.name) ?? []).flatMap(grow) }] : [];
  return [...(children.get(undefined) ?? []), ...items].flatMap(grow);
}

export const contains = <T extends { name: string }>(node: TreeNode<T>, name: string): boolean =>
  node.item.name === name || node.children.some((child) => contains(child, name));
