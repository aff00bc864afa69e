//! A persistent radix tree, which finds the values of all prefixes of a name in one walk.
//!
//! Nothing here recurses, because users choose the names and thereby the depth.

use std::sync::Arc;

/// A map from names to values, in which a name that is absent has the default value. Clones share
/// all nodes that neither has changed.
#[derive(Clone, Default)]
pub(super) struct Trie<V> {
    root: Node<V>,
}

#[derive(Clone, Default)]
struct Node<V> {
    /// What this node adds to the name of its parent. Only the root's is empty.
    label: Box<[u8]>,
    value: V,
    /// Ordered by the first byte of their labels, which is repeated here to save a cache miss.
    children: Vec<(u8, Arc<Node<V>>)>,
}

impl<V: Clone + Default + PartialEq> Trie<V> {
    pub fn is_empty(&self) -> bool {
        self.root.children.is_empty() && self.root.value == V::default()
    }

    /// The values of the prefixes of `name`, itself included, each with the length of its prefix.
    /// The shortest comes first. Some may be the default.
    pub fn prefixes<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (usize, &'a V)> {
        self.path(name.as_bytes()).map(|(length, node)| (length, &node.value))
    }

    /// Changes the value of `name`. Setting it to the default frees its nodes.
    pub fn update(&mut self, name: &str, change: impl FnOnce(&mut V)) {
        let name = name.as_bytes();
        let (mut node, mut length) = (&mut self.root, 0);
        while length < name.len() {
            node = node.child_towards(&name[length..]);
            length += node.label.len();
        }
        change(&mut node.value);
        if node.value == V::default() && node.children.is_empty() {
            self.prune(name);
        }
    }

    fn path<'a>(&'a self, name: &'a [u8]) -> impl Iterator<Item = (usize, &'a Node<V>)> {
        std::iter::successors(Some((0, &self.root)), move |&(length, node)| {
            let rest = &name[length..];
            let child = &*node.children[node.position(*rest.first()?).ok()?].1;
            // The first byte is known to be equal, and it often is the only one.
            let is_prefix = child.label.len() == 1 || rest.starts_with(&child.label);
            is_prefix.then_some((length + child.label.len(), child))
        })
    }

    /// Removes the empty leaf of `name`, and the ancestors that exist only for its sake.
    fn prune(&mut self, name: &[u8]) {
        let is_needed = |node: &Node<V>| node.children.len() > 1 || node.value != V::default();
        let needed = self.path(name).filter(|(_, node)| is_needed(node));
        let kept_length = needed.last().map_or(0, |(length, _)| length);
        let (mut node, mut length) = (&mut self.root, 0);
        while length < kept_length {
            node = node.child_towards(&name[length..]);
            length += node.label.len();
        }
        node.children.retain(|(first, _)| Some(first) != name.get(length));
    }
}

impl<V: Clone + Default> Node<V> {
    fn position(&self, first: u8) -> Result<usize, usize> {
        self.children.binary_search_by_key(&first, |(first, _)| *first)
    }

    fn with_label(label: &[u8]) -> Self {
        Self { label: label.into(), value: V::default(), children: Vec::new() }
    }

    /// The child whose label is a prefix of the non-empty `rest`. It is added or split off if
    /// there is none.
    fn child_towards(&mut self, rest: &[u8]) -> &mut Self {
        let position = self.position(rest[0]).unwrap_or_else(|position| {
            self.children.insert(position, (rest[0], Arc::new(Self::with_label(rest))));
            position
        });
        let child = Arc::make_mut(&mut self.children[position].1);
        let shared = child.label.iter().zip(rest).take_while(|(a, b)| a == b).count();
        if shared < child.label.len() {
            let mut tail = std::mem::replace(child, Self::with_label(&rest[..shared]));
            tail.label = tail.label[shared..].into();
            child.children.push((tail.label[0], Arc::new(tail)));
        }
        child
    }
}

impl<V> Drop for Node<V> {
    fn drop(&mut self) {
        let mut pending = std::mem::take(&mut self.children);
        while let Some((_, child)) = pending.pop() {
            if let Some(mut node) = Arc::into_inner(child) {
                pending.append(&mut node.children);
            }
        }
    }
}
