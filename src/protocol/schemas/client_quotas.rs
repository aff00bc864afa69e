//! Schemas of DescribeClientQuotas and AlterClientQuotas.

use crate::dsl::schemas;

schemas! {
    describe_client_quotas_request:
    struct DescribeClientQuotasRequest "0-1" flexible "1+" {
        components: [ComponentData], "0+";
        strict: bool, "0+";
    }

    struct ComponentData {
        entity_type: string, "0+";
        match_type: int8, "0+";
        match: string, "0+", null "0+";
    }
}

schemas! {
    describe_client_quotas_response:
    struct DescribeClientQuotasResponse "0-1" flexible "1+" {
        throttle_time_ms: int32, "0+";
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
        entries: [EntryData], "0+", null "0+";
    }

    struct EntryData {
        entity: [EntityData], "0+";
        values: [ValueData], "0+";
    }

    struct EntityData {
        entity_type: string, "0+";
        entity_name: string, "0+", null "0+";
    }

    struct ValueData {
        key: string, "0+";
        value: float64, "0+";
    }
}

schemas! {
    alter_client_quotas_request:
    struct AlterClientQuotasRequest "0-1" flexible "1+" {
        entries: [EntryData], "0+";
        validate_only: bool, "0+";
    }

    struct EntryData {
        entity: [EntityData], "0+";
        ops: [OpData], "0+";
    }

    struct EntityData {
        entity_type: string, "0+";
        entity_name: string, "0+", null "0+";
    }

    struct OpData {
        key: string, "0+";
        value: float64, "0+";
        remove: bool, "0+";
    }
}

schemas! {
    alter_client_quotas_response:
    struct AlterClientQuotasResponse "0-1" flexible "1+" {
        throttle_time_ms: int32, "0+";
        entries: [EntryData], "0+";
    }

    struct EntryData {
        error_code: int16, "0+";
        error_message: string, "0+", null "0+";
        entity: [EntityData], "0+";
    }

    struct EntityData {
        entity_type: string, "0+";
        entity_name: string, "0+", null "0+";
    }
}
