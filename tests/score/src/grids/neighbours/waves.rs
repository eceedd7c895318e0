//! Groups cells into waves. The cells of a wave run side by side, and share one start of the agents.

use cluster::layout::{Family, NODES};

use super::cell::{Cell, Kind, Site};

/// Moves a cell to other nodes if that saves a wave. All cells must have the same network.
pub fn plan(mut cells: Vec<Cell>, together: usize) -> Vec<Vec<Cell>> {
    // The cells that are hardest to place are first, and full tables are last.
    cells.sort_by_key(|cell| (cell.kind == Kind::Full, !cell.site.is_between_nodes()));
    let mut waves: Vec<Vec<Cell>> = Vec::new();
    for cell in cells {
        let mut open = waves.iter_mut().filter(|wave| wave.len() < together);
        let found = open.find_map(|wave| {
            let mut choices = (0..NODES.len()).map(|steps| shifted(cell, steps));
            let fitting = choices.find(|cell| fits(cell, wave))?;
            Some((wave, fitting))
        });
        match found {
            Some((wave, cell)) => wave.push(cell),
            None => waves.push(vec![cell]),
        }
    }
    waves
}

fn shifted(mut cell: Cell, steps: usize) -> Cell {
    for node in [&mut cell.flow.client_node, &mut cell.flow.server_node] {
        *node = NODES[(*node - 1 + steps) % NODES.len()];
    }
    cell
}

fn fits(cell: &Cell, wave: &[Cell]) -> bool {
    wave.iter()
        .all(|other| !disturbs(cell, other) && !disturbs(other, cell))
}

fn disturbs(cell: &Cell, other: &Cell) -> bool {
    let nodes = |of: &Cell| {
        let (client, server) = (of.flow.client_node, of.flow.server_node);
        (client.min(server), client.max(server))
    };
    let families = [cell, other].map(|of| of.flow.family);
    // An ARP broadcast repairs the entries for its sender on the whole link.
    let repairs = families == [Family::V4; 2]
        && matches!(cell.kind, Kind::Missing | Kind::Filtered | Kind::Contested)
        && matches!(other.kind, Kind::Missing | Kind::Filtered | Kind::Stale)
        && other.stations()[1].is_shared()
        && cell.stations().contains(&other.stations()[1]);
    // A device announces its address by setting its MAC address, which deletes all its entries, even permanent ones.
    let owner = cell.stations()[1];
    let flushes =
        cell.kind == Kind::Contested && owner.is_shared() && other.stations().contains(&owner);
    let has_own_entry = cell.site == Site::Inner && families[0] != families[1];
    match cell.kind {
        // All cells of such a wave have the same fault.
        Kind::Full => other.kind != Kind::Full || other.onset != cell.onset,
        // These change the link between the nodes.
        Kind::Router | Kind::Moved => other.site == Site::OtherNode,
        _ => {
            repairs
                || flushes
                || cell.site.is_between_nodes() && !has_own_entry && nodes(cell) == nodes(other)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::sample, *};

    #[test]
    fn a_full_table_shares_no_wave_with_another_kind() {
        let mut cells = sample::draw(1, 60);
        cells.retain(|cell| cell.flow.network.has_tunnel());
        let waves = plan(cells.clone(), 8);
        assert_eq!(waves.concat().len(), cells.len());
        for wave in waves {
            let full = wave.iter().filter(|cell| cell.kind == Kind::Full).count();
            assert!(wave.len() <= 8 && [0, wave.len()].contains(&full));
        }
    }
}
