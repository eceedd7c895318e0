//! A login at PostgreSQL, MySQL or Redis fails.

use tracer_common::protocol::error::Kind;
use tracer_model::flow::Side;

use super::ends::{Ends, Words};
use crate::cause_id::{CauseId, Trait};
use crate::causes::tense::say;

pub const LOGIN: CauseId = CauseId::new("login-refused").with(&[Trait::OnlyTheError]);
pub const LIMIT: CauseId = CauseId::new("connection-limit").with(&[Trait::OnlyTheError]);
pub const LEFT: CauseId = CauseId::new("login-abandoned");

pub fn login(ends: &Ends) -> Words {
    let meaning = match ends.main().sqlstate().as_deref() {
        Some("28000") => {
            "The role may not exist, or pg_hba.conf may not allow this user, database and source address without TLS"
        }
        _ => "",
    };
    Words {
        headline: say!(
            ends.case,
            "{} [refuses|refused] the login of {}{}",
            ends.server,
            ends.client,
            ends.reason()
        ),
        meaning: meaning.to_owned(),
        unknown: "the user and the database: tracer reads only the error's code",
        log: Side::Server,
    }
}

pub fn limit(ends: &Ends) -> Words {
    let setting = match ends.main().kind {
        Kind::RedisLogin => "maxclients",
        Kind::MysqlLogin if ends.main().code == 1040 => "max_connections",
        Kind::MysqlLogin => "max_user_connections, or another limit of the user",
        _ => "max_connections, or one of the user or the database",
    };
    Words {
        headline: say!(
            ends.case,
            "{} [is|was] at its connection limit, and [refuses|refused] new clients",
            ends.server
        ),
        meaning: format!("The setting is {setting}"),
        unknown: "the value of the limit, and whether the clients' pools are too large or leak connections",
        log: Side::Server,
    }
}

pub fn left(ends: &Ends) -> Words {
    if ends.main().kind == Kind::MysqlLeft {
        return Words {
            headline: say!(
                ends.case,
                "{} [does|did] not finish its login at {}",
                ends.client,
                ends.server
            ),
            meaning: "No query of this client got an answer. A client does this if it has neither TLS nor the server's public key, or lacks the server's authentication method. It can begin when a restart empties MySQL's cache of passwords".to_owned(),
            unknown: "whether the password is right: a wrong one looks the same",
            log: Side::Client,
        };
    }
    Words {
        headline: say!(
            ends.case,
            "{} [has|had] no password for its login at {}",
            ends.client,
            ends.server
        ),
        meaning: "No query of this client got an answer. A client does this if it has no password, or lacks the server's authentication method".to_owned(),
        unknown: "whether the client wants to log in: a health check such as pg_isready looks the same",
        log: Side::Client,
    }
}
