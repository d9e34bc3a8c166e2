//! Log targets of the links. Operators name them in `logging.level`, so they stay the same when code moves.

pub(crate) const LINKS: &str = "ringkeeper_net::links";
pub(crate) const ADMISSION: &str = "ringkeeper_net::links::admission";
pub(crate) const DIALLER: &str = "ringkeeper_net::links::dialler";
pub(crate) const DISCOVERY: &str = "ringkeeper_net::links::discovery";
pub(crate) const INBOUND: &str = "ringkeeper_net::links::inbound";
pub(crate) const RECEIVING: &str = "ringkeeper_net::links::receiving";
