//! Fuzzing ([`crate::fuzz`]): draws both pages on a terminal in memory.

use ratatui::{Terminal, backend::TestBackend};

use super::{
    draw,
    state::{ClusterView, Update},
};
use crate::top::cluster::{pods::NodePods, ranking::Cluster};
use tracer_top::{plain::assert_drawn, screen::theme::Theme};

pub(in crate::top::cluster) fn prometheus(cluster: &Cluster, pods: &NodePods) {
    let theme = Theme {
        color: true,
        unicode: true,
        old: false,
    };
    for open in [None, Some(pods.node.clone())] {
        let mut state = ClusterView::default();
        state.open = open;
        state.update(Update::Cluster(Box::new(cluster.clone())));
        state.update(Update::Pods(Box::new(pods.clone())));
        for (width, height) in [(40, 10), (132, 50)] {
            let mut terminal =
                Terminal::new(TestBackend::new(width, height)).expect("memory is a terminal");
            terminal
                .draw(|frame| draw::draw(frame, &state, theme))
                .expect("memory takes it");
            assert_drawn(terminal.backend().buffer());
        }
    }
}
