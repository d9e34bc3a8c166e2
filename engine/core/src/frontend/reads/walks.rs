//! Reads that visit many znodes. Each runs until its slice is used up, and continues from a [`Walk`] in the next one.

use super::listing_cache::{ChildVersion, MIN_CHILDREN};
use super::progress::{Pass, Step, Walk};
use super::reader::Reader;
use crate::acl::perms;
use crate::error_code::ErrorCode;
use crate::jute::clickhouse::{ListChildren, ListFields};
use crate::jute::{ReplyFrame, Response, Vector};
use crate::tree::{NodeId, ViewNode};
use crate::work;
use std::borrow::Cow;

/// Bytes of names after which a chunk of a listing ends.
const CHUNK_BYTES: usize = 16 << 10;

impl Reader<'_> {
    /// Lists the children of `parent`, with its stat if `with_stat` is set.
    pub(super) fn list_children(
        &mut self,
        (list, with_stat): (&ListChildren<'_>, bool),
        parent: ViewNode<'_>,
        walk: &mut Option<Walk>,
        reply: &mut ReplyFrame<'_>,
    ) -> Result<Step, ErrorCode> {
        // Names are no secret; everything else about a child is, also whether it is ephemeral.
        let inspects = list.filter != 0 || list.with.is_some_and(|wanted| wanted != ListFields::default());
        let first = parent.first_child();
        let pass = if inspects { Pass::Permissions } else { Pass::Names };
        let walk = walk.get_or_insert_with(|| Walk::new(first, pass, reply.begin_vector()));
        let stat = self.viewer.shown_stat(&list.path, &parent);
        loop {
            while let Some(child) = walk.next {
                if walk.pass == Pass::Names && list.filter == 0 {
                    let cached = (stat.num_children >= MIN_CHILDREN).then(|| (&*list.path, ChildVersion::of(&stat)));
                    self.write_chunk_of_names(cached, walk, reply);
                } else {
                    let child = self.viewer.view.node(child);
                    self.visit_child(list, child, walk, reply)?;
                    walk.next = child.next_sibling();
                }
                self.admits_reply(reply)?;
                if walk.next.is_some() && self.is_out_of_work(reply) {
                    return Ok(Step::Paused);
                }
            }
            if walk.pass == Pass::Names && list.filter == 0 {
                walk.vector.len = stat.num_children as usize;
            }
            reply.end_vector(walk.vector);
            if walk.pass == Pass::Names && with_stat {
                reply.stat(&stat);
            }
            (walk.pass, walk.next) = match (walk.pass, list.with) {
                (Pass::Permissions, _) => (Pass::Names, first),
                (Pass::Names, Some(wanted)) => (Pass::Stats, first.filter(|_| wanted.stats)),
                (Pass::Stats, Some(wanted)) => (Pass::Data, first.filter(|_| wanted.data)),
                _ => return self.admits_reply(reply).map(|()| Step::Done),
            };
            if walk.pass != Pass::Names {
                walk.vector = reply.begin_vector();
            }
        }
    }

    /// Appends the next chunk of names: from the cache, or else to the cache. Chunks end at the same children in every
    /// read.
    fn write_chunk_of_names(
        &mut self,
        cached: Option<(&str, ChildVersion)>,
        walk: &mut Walk,
        reply: &mut ReplyFrame<'_>,
    ) {
        let index = walk.count;
        walk.count += 1;
        if let Some(chunk) =
            cached.and_then(|(path, version)| self.shared.listings.get(&self.viewer.view, path, version, index))
        {
            reply.raw(&chunk.bytes);
            walk.next = chunk.next;
            return;
        }
        let start = reply.len();
        while let Some(child) = walk.next.filter(|_| reply.len() - start < CHUNK_BYTES) {
            let child = self.viewer.view.node(child);
            reply.string(child.name());
            self.viewer.spend(work::NODE);
            walk.next = child.next_sibling();
        }
        if let Some((path, version)) = cached {
            let limit = self.shared.memory.buffers();
            self.shared.listings.offer((path, version, index), reply.written(start..reply.len()), walk.next, limit);
        }
    }

    fn visit_child(
        &self,
        list: &ListChildren<'_>,
        child: ViewNode<'_>,
        walk: &mut Walk,
        reply: &mut ReplyFrame<'_>,
    ) -> Result<(), ErrorCode> {
        self.viewer.spend(work::NODE);
        let is_wanted = match list.filter {
            1 => !child.is_ephemeral(),
            2 => child.is_ephemeral(),
            _ => true,
        };
        // The members of the ensemble are shown in another form than they are stored in.
        let path = || if list.path == "/zookeeper" { format!("/zookeeper/{}", child.name()) } else { String::new() };
        match walk.pass {
            Pass::Permissions if !self.viewer.may(child.acl(), perms::READ) => return Err(ErrorCode::NoAuth),
            Pass::Names if is_wanted => reply.push(&mut walk.vector, &Cow::Borrowed(child.name())),
            Pass::Stats if is_wanted => reply.push(&mut walk.vector, &self.viewer.shown_stat(&path(), &child)),
            Pass::Data if is_wanted => reply.push(&mut walk.vector, &self.viewer.shown_data(&path(), &child)),
            _ => {}
        }
        Ok(())
    }

    /// Lists what is below a znode, level by level. Znodes that the client may not read are left out, with all below
    /// them.
    pub(super) fn list_recursive(
        &mut self,
        (path, limit): (&str, u32),
        top: ViewNode<'_>,
        walk: &mut Option<Walk>,
        reply: &mut ReplyFrame<'_>,
    ) -> Result<Step, ErrorCode> {
        let walk = walk.get_or_insert_with(|| Walk::new(top.first_child(), Pass::Names, reply.begin_vector()));
        let mut child_path = Vec::new();
        while walk.vector.len < limit as usize {
            let Some(child) = walk.next.map(|child| self.viewer.view.node(child)) else {
                let Some((parent, first)) = walk.parents.pop_front() else { break };
                (walk.parent, walk.next) = (Some(parent), Some(first));
                continue;
            };
            walk.next = child.next_sibling();
            self.viewer.spend(2 * work::NODE);
            if self.viewer.may(child.acl(), perms::READ) {
                let parent = walk.parent.clone().map_or(path.trim_end_matches('/').as_bytes(), |at| reply.written(at));
                child_path.clear();
                [parent, b"/", child.name().as_bytes()].iter().for_each(|part| child_path.extend_from_slice(part));
                reply.push(&mut walk.vector, &Some(&child_path[..]));
                self.admits_reply(reply)?;
                let written = reply.len() - child_path.len()..reply.len();
                walk.parents.extend(child.first_child().map(|first| (written, first)));
            }
            if self.is_out_of_work(reply) {
                return Ok(Step::Paused);
            }
        }
        reply.end_vector(walk.vector);
        Ok(Step::Done)
    }

    /// Lists the session's ephemerals whose paths begin with `prefix`.
    pub(super) fn list_ephemerals(
        &mut self,
        prefix: &str,
        walk: &mut Option<Walk>,
        reply: &mut ReplyFrame<'_>,
    ) -> Result<Step, ErrorCode> {
        let walk = walk.get_or_insert_with(|| Walk::new(Some(NodeId::FIRST), Pass::Names, reply.begin_vector()));
        let session = self.requester.session;
        while let Some((node, next)) = walk.next.and_then(|from| self.viewer.view.next_ephemeral(session, from)) {
            walk.next = Some(next);
            let path = node.map(|node| self.viewer.view.path_of(node));
            self.viewer.spend(10 * work::NODE + 4 * path.as_ref().map_or(0, String::len) as work::Work);
            if let Some(path) = path.filter(|path| path.starts_with(prefix)) {
                reply.push(&mut walk.vector, &Cow::<str>::Owned(path));
                self.admits_reply(reply)?;
            }
            if self.is_out_of_work(reply) {
                return Ok(Step::Paused);
            }
        }
        reply.end_vector(walk.vector);
        Ok(Step::Done)
    }

    /// Counts the znodes below `top`, at any depth.
    pub(super) fn count_descendants(
        &self,
        top: ViewNode<'_>,
        walk: &mut Option<Walk>,
        reply: &mut ReplyFrame<'_>,
    ) -> Step {
        /// Znodes visited between two checks of the slice's work.
        const STRIDE: usize = 64;
        let walk = walk.get_or_insert_with(|| Walk::new(top.first_child(), Pass::Names, Vector::default()));
        if let Some(all) = self.viewer.view.node_count().filter(|_| top.is_root()) {
            (walk.count, walk.next) = (all - 1, None);
        }
        while let Some(node) = walk.next {
            walk.next = self.viewer.view.successor(self.viewer.view.node(node), top.id());
            walk.count += 1;
            if walk.count.is_multiple_of(STRIDE) {
                self.viewer.spend(STRIDE as work::Work * work::NODE);
                if self.is_out_of_work(reply) {
                    return Step::Paused;
                }
            }
        }
        reply.body(&Response::Count(i32::try_from(walk.count).unwrap_or(i32::MAX)));
        Step::Done
    }
}
