//! `tracer top --once` agrees with `tracer why`. Every replay checks the live view.

use tests::field::apps::Seen;
use tests::field::causes::{HANGS, UNREAD};
use tests::field::replay;

#[test]
fn a_pod_that_gets_no_answers_does_not_look_healthy_in_the_plain_table() {
    replay(["cart", "web", "api"], |case, [cart, web, api]| {
        let _servers = (api.listen(80, 64), api.serve(81));
        web.call(6, api.at(81), Seen::Answer);
        cart.call(6, api.at(80), Seen::NoAnswer);
        case.expect(cart, &[UNREAD, HANGS]);
        case.expect_fine(web);
        assert_ne!(case.in_table(cart), case.in_table(web));
    });
}
